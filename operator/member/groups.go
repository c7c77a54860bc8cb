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

// FirstGroupID is the Raft group that every cluster has. It contains the default keyspace.
const FirstGroupID = 1

var (
	// ErrKeyspaceMoving is returned by MoveKeyspace while the move is in progress.
	ErrKeyspaceMoving = errors.New("the keyspace is still moving")
	// ErrKeyspaceMoveStarted is returned by MoveKeyspace if this call started a move that is still in
	// progress. It wraps ErrKeyspaceMoving. Getting it twice for the same keyspace means that the first move
	// failed.
	ErrKeyspaceMoveStarted = fmt.Errorf("%w: this request started the move", ErrKeyspaceMoving)
)

// RaftGroupAdmin manages the Raft groups of a cluster. Its requests need cluster administrator permissions.
type RaftGroupAdmin interface {
	// FetchLoad returns the members' CPU time and the keyspaces' revisions as cumulative counters, from which
	// the caller computes rates. endpoints has one entry per member.
	FetchLoad(ctx context.Context, endpoints map[ID]string) (ClusterLoad, error)
	// AddGroup creates a Raft group, and returns its ID once the group is usable. The group may exist even if
	// an error is returned.
	AddGroup(ctx context.Context, endpoints []string) (uint32, error)
	// MoveKeyspace moves a keyspace to a group. It returns ErrKeyspaceMoveStarted if the move outlasts the request,
	// and ErrKeyspaceMoving if the keyspace was already moving. The move continues in the background, and a later
	// call reports its progress.
	MoveKeyspace(ctx context.Context, endpoints []string, name string, to uint32) error
}

// ClusterLoad holds the Raft group of each keyspace, and the cumulative counters (CPU time and revisions)
// from which a cluster's load is computed.
type ClusterLoad struct {
	Groups []RaftGroup
	// Keyspaces lists all keyspaces other than the default keyspace.
	Keyspaces        []KeyspacePlacement
	CPUUsageByMember map[ID]CPUUsage
	// AtNewestFeatureLevel is true if the cluster runs at the newest feature level that its members support,
	// so that no upgrade remains to be finished.
	AtNewestFeatureLevel bool
}

// RaftGroup identifies one of the cluster's Raft groups and its leader.
type RaftGroup struct {
	ID uint32
	// LeaderID is 0 while the group has no leader.
	LeaderID ID
}

// KeyspacePlacement is a keyspace together with the Raft group that hosts it.
type KeyspacePlacement struct {
	Name string
	// ID is the keyspace's internal ID. It changes when the keyspace is restored, moved or recreated.
	ID        uint32
	GroupID   uint32
	Revision  int64
	SizeBytes int64
}

// CPUUsage is the CPU usage of a member's process.
type CPUUsage struct {
	// TotalSeconds is the CPU time that the process has used, and AvailableCPUs is the number of CPUs that it
	// may use (GOMAXPROCS).
	TotalSeconds, AvailableCPUs float64
}

// FetchLoad implements RaftGroupAdmin.
func (e *EtcdClient) FetchLoad(ctx context.Context, endpoints map[ID]string) (ClusterLoad, error) {
	var out ClusterLoad
	err := e.callAsAdmin(ctx, slices.Sorted(maps.Values(endpoints)), func(ctx context.Context, c grpc.ClientConnInterface) error {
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
		out = ClusterLoad{AtNewestFeatureLevel: isAtNewestFeatureLevel(levels)}
		for _, g := range groups.GetGroups() {
			out.Groups = append(out.Groups, RaftGroup{ID: g.GetId(), LeaderID: ID(g.GetLeader())})
		}
		for _, k := range keyspaces.GetKeyspaces() {
			if !k.GetImporting() && !k.GetReloading() {
				out.Keyspaces = append(out.Keyspaces, KeyspacePlacement{
					Name: k.GetName(), ID: k.GetId(), GroupID: k.GetGroup(), Revision: k.GetRevision(), SizeBytes: k.GetSizeBytes(),
				})
			}
		}
		return nil
	})
	if err == nil {
		out.CPUUsageByMember, err = e.scrapeAllCPUUsage(ctx, endpoints)
	}
	if err != nil {
		return ClusterLoad{}, fmt.Errorf("get the load of the Raft groups: %w", err)
	}
	return out, nil
}

// isAtNewestFeatureLevel reports whether the cluster runs at the newest feature level, and all members report
// that level.
func isAtNewestFeatureLevel(r *metastorepb.UpgradeStatusResponse) bool {
	return len(r.GetMembers()) > 0 && r.GetLevel() == r.GetNewestLevel() &&
		!slices.ContainsFunc(r.GetMembers(), func(m *metastorepb.MemberLevel) bool { return m.GetLevel() != r.GetLevel() })
}

// AddGroup implements RaftGroupAdmin.
func (e *EtcdClient) AddGroup(ctx context.Context, endpoints []string) (uint32, error) {
	var id uint32
	err := e.callAsAdmin(ctx, endpoints, func(ctx context.Context, c grpc.ClientConnInterface) error {
		r, err := metastorepb.NewGroupsClient(c).Add(ctx, &metastorepb.GroupAddRequest{})
		id = r.GetGroup().GetId()
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("add a Raft group: %w", err)
	}
	return id, nil
}

// MoveKeyspace implements RaftGroupAdmin.
func (e *EtcdClient) MoveKeyspace(ctx context.Context, endpoints []string, name string, to uint32) error {
	err := e.callAsAdmin(ctx, endpoints, func(ctx context.Context, c grpc.ClientConnInterface) error {
		_, err := metastorepb.NewKeyspacesClient(c).Move(ctx, &metastorepb.KeyspaceMoveRequest{Name: name, Group: to})
		return err
	})
	switch grpcstatus.Code(err) {
	case codes.OK:
		return nil
	case codes.DeadlineExceeded:
		return fmt.Errorf("%w: %w", ErrKeyspaceMoveStarted, err)
	// FailedPrecondition means that the keyspace is already being moved to another Raft group. After
	// Unavailable, the move may or may not have started, so it is treated as in progress too.
	case codes.FailedPrecondition, codes.Unavailable:
		return fmt.Errorf("%w: %w", ErrKeyspaceMoving, err)
	}
	return fmt.Errorf("move keyspace %s to Raft group %d: %w", name, to, err)
}

// The member metrics from which CPUUsage is read.
const (
	metricCPUSeconds = "process_cpu_seconds_total"
	metricGOMAXPROCS = "go_sched_gomaxprocs_threads"
	// maxMetricsBytes limits the size of a metrics response. Real responses are smaller.
	maxMetricsBytes = 16 << 20
)

// scrapeAllCPUUsage scrapes all members concurrently.
func (e *EtcdClient) scrapeAllCPUUsage(ctx context.Context, endpoints map[ID]string) (map[ID]CPUUsage, error) {
	// Use the longer timeout, because a busy member may be slow to serve its metrics.
	ctx, cancel := context.WithTimeout(ctx, e.options.AdminRequestTimeout)
	defer cancel()
	transport := &http.Transport{TLSClientConfig: e.credentials.TLS.Clone(), DisableKeepAlives: true}
	defer transport.CloseIdleConnections()
	var mu sync.Mutex
	var wg sync.WaitGroup
	out := map[ID]CPUUsage{}
	var failed error
	for id, endpoint := range endpoints {
		wg.Go(func() {
			used, err := scrapeCPUUsage(ctx, transport, endpoint)
			mu.Lock()
			defer mu.Unlock()
			out[id] = used
			failed = errors.Join(failed, err)
		})
	}
	wg.Wait()
	return out, failed
}

func scrapeCPUUsage(ctx context.Context, transport http.RoundTripper, endpoint string) (CPUUsage, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, endpoint+"/metrics", http.NoBody)
	if err != nil {
		return CPUUsage{}, err
	}
	resp, err := transport.RoundTrip(r)
	if err != nil {
		return CPUUsage{}, fmt.Errorf("read the metrics of %s: %w", endpoint, err)
	}
	defer resp.Body.Close()
	values := map[string]float64{}
	lines := bufio.NewScanner(io.LimitReader(resp.Body, maxMetricsBytes))
	for lines.Scan() {
		name, text, _ := strings.Cut(lines.Text(), " ")
		if name == metricCPUSeconds || name == metricGOMAXPROCS {
			if values[name], err = strconv.ParseFloat(text, 64); err != nil {
				return CPUUsage{}, fmt.Errorf("%s: parse metric %s: %w", endpoint, name, err)
			}
		}
	}
	if err := lines.Err(); err != nil {
		return CPUUsage{}, fmt.Errorf("read the metrics of %s: %w", endpoint, err)
	}
	if len(values) < 2 {
		return CPUUsage{}, fmt.Errorf("%s responded with %s and no CPU metrics", endpoint, resp.Status)
	}
	return CPUUsage{TotalSeconds: values[metricCPUSeconds], AvailableCPUs: values[metricGOMAXPROCS]}, nil
}
