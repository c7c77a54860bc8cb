package member

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/metastorepb"
)

// FirstGroup is the Raft group that every cluster has. The keyspace default is in it.
const FirstGroup = 1

var (
	// ErrMoving is returned by MoveKeyspace while the keyspace is still on its way.
	ErrMoving = errors.New("the keyspace is still moving")
	// ErrMoveBegun is the ErrMoving of a call that has begun the move itself. If an earlier call had begun one, too,
	// that one has failed.
	ErrMoveBegun = fmt.Errorf("%w: this call has begun it", ErrMoving)
)

// Groups manages the Raft groups of a cluster, as the administrator of the default keyspace.
type Groups interface {
	// Work asks all members how much they have done since their start. endpoints has one for each.
	Work(ctx context.Context, endpoints map[ID]string) (Work, error)
	// AddGroup returns the ID of the new group when that can be used. If it fails, there may be one all the
	// same.
	AddGroup(ctx context.Context, endpoints []string) (uint32, error)
	// MoveKeyspace brings a keyspace to a group. It returns ErrMoveBegun if that takes longer, and ErrMoving if the
	// keyspace was already moving. The members go on by themselves, and the next call says how far they are.
	MoveKeyspace(ctx context.Context, endpoints []string, name string, to uint32) error
}

// Work is what the members of a cluster have done since they started.
type Work struct {
	Groups []Group
	// Keyspaces are all but the default one.
	Keyspaces []PlacedKeyspace
	// Processors has what each member has used of its processors.
	Processors map[ID]Processors
	// Upgraded says that all members use all that their version can do: no upgrade is left to be finished.
	Upgraded bool
}

// Group is a Raft group.
type Group struct {
	ID uint32
	// Leader is 0 while there is none.
	Leader ID
}

// PlacedKeyspace is a keyspace in its group.
type PlacedKeyspace struct {
	Name string
	// ID changes when the keyspace is restored, moved or made again.
	ID        uint32
	Group     uint32
	Revision  int64
	SizeBytes int64
}

// Processors is what a process has used of its processors.
type Processors struct {
	// Seconds adds up the time on all processors, and Count is how many it may use at a time.
	Seconds, Count float64
}

// Work implements Groups.
func (e *Etcd) Work(ctx context.Context, endpoints map[ID]string) (Work, error) {
	var out Work
	err := e.administer(ctx, slices.Sorted(maps.Values(endpoints)), func(ctx context.Context, c grpc.ClientConnInterface) error {
		groups, err := metastorepb.NewGroupsClient(c).List(ctx, &metastorepb.GroupListRequest{})
		if err != nil {
			return err
		}
		keyspaces, err := metastorepb.NewKeyspacesClient(c).List(ctx, &metastorepb.KeyspaceListRequest{OmitClientCa: true})
		if err != nil {
			return err
		}
		levels, err := metastorepb.NewUpgradesClient(c).Status(ctx, &metastorepb.UpgradeStatusRequest{})
		if err != nil {
			return err
		}
		out = Work{Upgraded: upgraded(levels)}
		for _, g := range groups.GetGroups() {
			out.Groups = append(out.Groups, Group{ID: g.GetId(), Leader: ID(g.GetLeader())})
		}
		for _, k := range keyspaces.GetKeyspaces() {
			if !k.GetImporting() {
				out.Keyspaces = append(out.Keyspaces, PlacedKeyspace{Name: k.GetName(), ID: k.GetId(), Group: k.GetGroup(), Revision: k.GetRevision(), SizeBytes: k.GetSizeBytes()})
			}
		}
		return nil
	})
	if err == nil {
		out.Processors, err = e.processors(ctx, endpoints)
	}
	if err != nil {
		return Work{}, fmt.Errorf("ask for the load of the Raft groups: %w", err)
	}
	return out, nil
}

// upgraded says that the cluster uses the newest level, and that all members know the same one.
func upgraded(r *metastorepb.UpgradeStatusResponse) bool {
	return len(r.GetMembers()) > 0 && r.GetLevel() == r.GetNewestLevel() &&
		!slices.ContainsFunc(r.GetMembers(), func(m *metastorepb.MemberLevel) bool { return m.GetLevel() != r.GetLevel() })
}

// AddGroup implements Groups.
func (e *Etcd) AddGroup(ctx context.Context, endpoints []string) (uint32, error) {
	var id uint32
	err := e.administer(ctx, endpoints, func(ctx context.Context, c grpc.ClientConnInterface) error {
		r, err := metastorepb.NewGroupsClient(c).Add(ctx, &metastorepb.GroupAddRequest{})
		id = r.GetGroup().GetId()
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("add a Raft group: %w", err)
	}
	return id, nil
}

// MoveKeyspace implements Groups.
func (e *Etcd) MoveKeyspace(ctx context.Context, endpoints []string, name string, to uint32) error {
	err := e.administer(ctx, endpoints, func(ctx context.Context, c grpc.ClientConnInterface) error {
		_, err := metastorepb.NewKeyspacesClient(c).Move(ctx, &metastorepb.KeyspaceMoveRequest{Name: name, Group: to})
		return err
	})
	switch grpcstatus.Code(err) {
	case codes.OK:
		return nil
	case codes.DeadlineExceeded:
		return fmt.Errorf("%w: %w", ErrMoveBegun, err)
	// FailedPrecondition: it is moving already. Unavailable: nobody knows what became of the call.
	case codes.FailedPrecondition, codes.Unavailable:
		return fmt.Errorf("%w: %w", ErrMoving, err)
	}
	return fmt.Errorf("move keyspace %s to Raft group %d: %w", name, to, err)
}

// The metrics of a member that tell what it uses of its processors.
const (
	metricSeconds = "process_cpu_seconds_total"
	metricCount   = "go_sched_gomaxprocs_threads"
	// mostMetrics is more than a member has.
	mostMetrics = 16 << 20
)

// processors asks all members at once.
func (e *Etcd) processors(ctx context.Context, endpoints map[ID]string) (map[ID]Processors, error) {
	ctx, cancel := context.WithTimeout(ctx, e.options.ChangeTimeout) // a busy member may need a while
	defer cancel()
	transport := &http.Transport{TLSClientConfig: e.credentials.TLS.Clone(), DisableKeepAlives: true}
	defer transport.CloseIdleConnections()
	var mu sync.Mutex
	var wg sync.WaitGroup
	out, failed := map[ID]Processors{}, error(nil)
	for id, endpoint := range endpoints {
		wg.Go(func() {
			used, err := processorsOf(ctx, transport, endpoint)
			mu.Lock()
			defer mu.Unlock()
			out[id], failed = used, errors.Join(failed, err)
		})
	}
	wg.Wait()
	return out, failed
}

func processorsOf(ctx context.Context, transport http.RoundTripper, endpoint string) (Processors, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, endpoint+"/metrics", http.NoBody)
	if err != nil {
		return Processors{}, err
	}
	answer, err := transport.RoundTrip(r)
	if err != nil {
		return Processors{}, fmt.Errorf("read the metrics of %s: %w", endpoint, err)
	}
	defer answer.Body.Close()
	found := map[string]float64{}
	lines := bufio.NewScanner(io.LimitReader(answer.Body, mostMetrics))
	for lines.Scan() {
		name, text, _ := strings.Cut(lines.Text(), " ")
		if name == metricSeconds || name == metricCount {
			if found[name], err = strconv.ParseFloat(text, 64); err != nil {
				return Processors{}, fmt.Errorf("%s has the metric %s: %w", endpoint, name, err)
			}
		}
	}
	if err := lines.Err(); err != nil {
		return Processors{}, fmt.Errorf("read the metrics of %s: %w", endpoint, err)
	}
	if len(found) < 2 {
		return Processors{}, fmt.Errorf("%s answers with %s and has no metrics of its processors", endpoint, answer.Status)
	}
	return Processors{Seconds: found[metricSeconds], Count: found[metricCount]}, nil
}
