package peer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"metastore.io/metastore/server/store/state"
)

// ClusterInfo describes the cluster to a member that wants to join.
type ClusterInfo struct {
	ClusterID string       `json:"cluster_id"` // hexadecimal
	Members   []MemberInfo `json:"members"`
	// Level is the level that the cluster uses; 0 stands for the first one.
	Level state.Level `json:"level,omitempty"`
	// InitialLevel is datadir.Marker.InitialLevel, which a new member inherits.
	InitialLevel state.Level `json:"initialLevel,omitempty"`
	// SinceMillis is datadir.Marker.SinceMillis, which a new member inherits.
	SinceMillis int64 `json:"sinceMillis,omitempty"`
	// Answerer is the member that answers; nil: its version does not say so.
	Answerer *Answerer `json:"answerer,omitempty"`
}

// Answerer describes the member that answers. A member with an empty disk needs this to decide
// whether it may take part.
type Answerer struct {
	ID string `json:"id"` // hexadecimal
	// Empty: its log has only the first state of the cluster.
	Empty bool `json:"empty,omitempty"`
	// Leads: it leads, and has proved that since it was asked.
	Leads bool `json:"leads,omitempty"`
	// Term is the newest raft term that the member knows.
	Term uint64 `json:"term"`
}

// MemberInfo is one member of ClusterInfo. Name is empty until it has started.
type MemberInfo struct {
	ID       string   `json:"id"` // hexadecimal
	Name     string   `json:"name"`
	PeerURLs []string `json:"peer_urls"`
	Learner  bool     `json:"learner"`
	// Started: the answering member has heard from this member, or knows its name.
	Started bool `json:"started,omitempty"`
}

// answerTimeout is how long a peer may take to say who the members are, once it is connected.
const answerTimeout = 3 * time.Second

// FetchCluster asks the peers for the cluster's members, and returns the first answer.
func FetchCluster(ctx context.Context, d Dialer, urls []string) (info ClusterInfo, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answered := false
	askAll(ctx, d, urls, func(url string, i ClusterInfo, e error) {
		switch {
		case answered: // and the others were cancelled
		case e == nil:
			info, answered = i, true
			cancel()
		default:
			err = errors.Join(err, fmt.Errorf("%s: %w", url, e))
		}
	})
	if !answered {
		return info, fmt.Errorf("ask for the cluster's members: %w", err)
	}
	return info, nil
}

// askAll asks peers for the cluster's members, and calls tell with each answer. It asks all peers
// at the same time, because a host name that cannot be resolved can take long to fail.
func askAll(ctx context.Context, d Dialer, urls []string, tell func(url string, info ClusterInfo, err error)) {
	t := d.httpTransport(d.withStalls(snapshotStallTimeout))
	defer t.CloseIdleConnections()
	t.ResponseHeaderTimeout = answerTimeout
	client := &http.Client{Transport: t, Timeout: lookupTimeout + answerTimeout}
	answers := make(chan func(), len(urls))
	for _, u := range urls {
		go func() {
			info, err := fetchCluster(ctx, client, d, u)
			answers <- func() { tell(u, info, err) }
		}()
	}
	for range urls {
		(<-answers)()
	}
}

func fetchCluster(ctx context.Context, client *http.Client, d Dialer, url string) (ClusterInfo, error) {
	client, base, err := d.clientFor(client, url)
	if err != nil {
		return ClusterInfo{}, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, base.String()+PathMembers, nil)
	if err != nil {
		return ClusterInfo{}, err
	}
	tellLevel(req)
	resp, err := client.Do(req)
	if err != nil {
		return ClusterInfo{}, err
	}
	defer func() { _ = resp.Body.Close() }() // only read from
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxCallBytes))
	if err != nil {
		return ClusterInfo{}, err
	}
	if resp.StatusCode == http.StatusUpgradeRequired {
		return ClusterInfo{}, fmt.Errorf("%w: %s", ErrTooOld, strings.TrimSpace(string(body)))
	}
	if resp.StatusCode != http.StatusOK {
		return ClusterInfo{}, fmt.Errorf("%s: %s", resp.Status, strings.TrimSpace(string(body)))
	}
	var info ClusterInfo
	if err := json.Unmarshal(body, &info); err != nil {
		return ClusterInfo{}, fmt.Errorf("the answer is not from a member of a MetaStore cluster: %w", err)
	}
	return info, nil
}

// Members asks all peers, at all their URLs, for the cluster's members, and returns the
// peer URLs of all members that any of them knows. Another member than expected may
// answer at a URL; its answer counts too.
func (t *Transport) Members(ctx context.Context) (map[uint64][]string, error) {
	t.mu.Lock()
	var urls []string
	for _, s := range t.peers {
		urls = append(urls, s.urls...)
	}
	t.mu.Unlock()
	members, errs := map[uint64][]string{}, []error(nil)
	askAll(ctx, t.c.Dialer, urls, func(u string, info ClusterInfo, err error) {
		if err == nil && info.ClusterID != strconv.FormatUint(t.c.ClusterID, 16) {
			err = fmt.Errorf("%w: it belongs to cluster %s", ErrForeign, info.ClusterID)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("ask %s for the cluster's members: %w", u, err))
			return
		}
		for _, m := range info.Members {
			if id, err := strconv.ParseUint(m.ID, 16, 64); err == nil && id != t.c.ID {
				members[id] = m.PeerURLs
			}
		}
	})
	return members, errors.Join(errs...)
}
