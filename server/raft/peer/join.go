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

// ClusterInfo describes the cluster to a joining member.
type ClusterInfo struct {
	ClusterID string       `json:"cluster_id"` // in hexadecimal
	Members   []MemberInfo `json:"members"`
	// FeatureLevel is the cluster's feature level. 0 means state.FeatureLevelInitial.
	FeatureLevel state.FeatureLevel `json:"level,omitempty"`
	// InitialFeatureLevel is the highest feature level that the cluster may reach without an explicit
	// upgrade. A new member stores it in its data directory.
	InitialFeatureLevel state.FeatureLevel `json:"initialLevel,omitempty"`
	// ClusterStartUnixMillis is when the cluster first started after it was created, restored from a backup,
	// or recovered by forcing a new cluster. A new member stores it in its data directory.
	ClusterStartUnixMillis int64 `json:"sinceMillis,omitempty"`
	// InitialClusterToken is the responder's --initial-cluster-token. Earlier releases do not report it.
	InitialClusterToken string `json:"token,omitempty"`
	// Responder describes the responding member. It is nil if that member's version does not report it.
	Responder *ResponderInfo `json:"answerer,omitempty"`
}

// ResponderInfo describes the member that responds to a member list request. A member with an empty data
// directory needs this to decide whether it may participate in Raft.
type ResponderInfo struct {
	MemberID string `json:"id"` // in hexadecimal
	// HasEmptyLog is set if the member's Raft log holds nothing but the cluster's initial state.
	HasEmptyLog bool `json:"empty,omitempty"`
	// IsLeader is true if the member is the leader, and has confirmed its leadership after receiving the
	// request.
	IsLeader bool `json:"leads,omitempty"`
	// Term is the highest Raft term that the member knows.
	Term uint64 `json:"term"`
}

// MemberInfo describes one member in ClusterInfo. Name is empty until the member has started.
type MemberInfo struct {
	ID        string   `json:"id"` // in hexadecimal
	Name      string   `json:"name"`
	PeerURLs  []string `json:"peer_urls"`
	IsLearner bool     `json:"learner"`
	// HasStarted is true if the listed member is known to have run before: the member that sends the list has
	// either received a message from it or knows its name.
	HasStarted bool `json:"started,omitempty"`
}

// memberListTimeout limits how long a connected peer may take to return the member list.
const memberListTimeout = 3 * time.Second

// FetchCluster requests the member list from all URLs, and returns the first successful response.
func FetchCluster(ctx context.Context, d Dialer, urls []string) (info ClusterInfo, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	succeeded := false
	fetchClusterFromAllURLs(ctx, d, urls, func(url string, i ClusterInfo, e error) {
		switch {
		case succeeded:
			// Ignore this result: another URL has already responded, and the remaining requests were
			// canceled.
		case e == nil:
			info = i
			succeeded = true
			cancel()
		default:
			err = errors.Join(err, fmt.Errorf("%s: %w", url, e))
		}
	})
	if !succeeded {
		return info, fmt.Errorf("fetch the cluster's members: %w", err)
	}
	return info, nil
}

// fetchClusterFromAllURLs requests the member list from all URLs, and calls onResult sequentially with each
// outcome. The requests run concurrently, because an unresolvable host name can take a long time to fail.
func fetchClusterFromAllURLs(ctx context.Context, d Dialer, urls []string, onResult func(url string, info ClusterInfo, err error)) {
	t := d.newHTTPTransport(d.newStallDetectingDialFunc(snapshotStallTimeout))
	defer t.CloseIdleConnections()
	t.ResponseHeaderTimeout = memberListTimeout
	client := &http.Client{Transport: t, Timeout: dnsLookupTimeout + memberListTimeout}
	results := make(chan func(), len(urls))
	for _, u := range urls {
		go func() {
			info, err := fetchCluster(ctx, client, d, u)
			results <- func() { onResult(u, info, err) }
		}()
	}
	for range urls {
		(<-results)()
	}
}

func fetchCluster(ctx context.Context, client *http.Client, d Dialer, url string) (ClusterInfo, error) {
	client, base, err := d.httpClientForURL(client, url)
	if err != nil {
		return ClusterInfo{}, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, base.String()+PathMembers, nil)
	if err != nil {
		return ClusterInfo{}, err
	}
	setFeatureLevelHeader(req)
	resp, err := client.Do(req)
	if err != nil {
		return ClusterInfo{}, err
	}
	defer func() { _ = resp.Body.Close() }() // the body is only read, so a Close error does not matter
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxPeerCallBodyBytes))
	if err != nil {
		return ClusterInfo{}, err
	}
	if resp.StatusCode == http.StatusUpgradeRequired {
		return ClusterInfo{}, fmt.Errorf("%w: %s", ErrVersionTooOld, strings.TrimSpace(string(body)))
	}
	if resp.StatusCode != http.StatusOK {
		return ClusterInfo{}, fmt.Errorf("%s: %s", resp.Status, strings.TrimSpace(string(body)))
	}
	var info ClusterInfo
	if err := json.Unmarshal(body, &info); err != nil {
		return ClusterInfo{}, fmt.Errorf("the response is not from a member of a MetaStore cluster: %w", err)
	}
	return info, nil
}

// FetchMemberPeerURLs requests the member list from all URLs of all peers, and returns the peer URLs of every
// member in any of the lists. It accepts a response from any member of this cluster, even if the URL was
// expected to belong to another member.
func (t *Transport) FetchMemberPeerURLs(ctx context.Context) (map[uint64][]string, error) {
	t.mu.Lock()
	var urls []string
	for _, s := range t.sendersByPeerID {
		urls = append(urls, s.peerURLs...)
	}
	t.mu.Unlock()
	members := map[uint64][]string{}
	var errs []error
	fetchClusterFromAllURLs(ctx, t.cfg.Dialer, urls, func(u string, info ClusterInfo, err error) {
		if err == nil && info.ClusterID != strconv.FormatUint(t.cfg.ClusterID, 16) {
			err = fmt.Errorf("%w: it belongs to cluster %s", ErrIDMismatch, info.ClusterID)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("fetch the cluster's members from %s: %w", u, err))
			return
		}
		for _, m := range info.Members {
			if id, err := strconv.ParseUint(m.ID, 16, 64); err == nil && id != t.cfg.ID {
				members[id] = m.PeerURLs
			}
		}
	})
	return members, errors.Join(errs...)
}
