package replication

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
)

const (
	maxEndpoints = 16
	// maxSourceBytes limits a source's configuration, which is rewritten whenever the replica records its lag.
	maxSourceBytes = 64 << 10
)

var errHasData = errors.New("the keyspace cannot become a replica without losing its data")

type startOptions struct {
	// config lacks the fields that start reads from the source.
	config                *state.ReplicaSource
	discardDataAtRevision int64
}

func parseSource(s *metastorepb.ReplicaSource) (*state.ReplicaSource, error) {
	if n := len(s.GetEndpoints()); n == 0 || n > maxEndpoints {
		return nil, fmt.Errorf("the source has %d endpoints; expected 1 to %d", n, maxEndpoints)
	}
	if size := proto.Size(s); size > maxSourceBytes {
		return nil, fmt.Errorf("the source's endpoints, CA bundle and credentials have %d bytes; the limit is %d", size, maxSourceBytes)
	}
	if s.Keyspace != "" && s.Keyspace != defaultKeyspaceName {
		if err := state.CheckKeyspaceName(s.Keyspace); err != nil {
			return nil, fmt.Errorf("source keyspace: %w", err)
		}
	}
	c := &state.ReplicaSource{
		Keyspace: s.Keyspace, CA: s.Ca, Cert: s.Cert, Key: s.Key, Username: s.Username, Password: s.Password, Tag: s.Tag,
	}
	for _, endpoint := range s.Endpoints {
		endpoint = strings.TrimSpace(endpoint)
		if _, _, err := parseEndpoint(c, endpoint); err != nil {
			return nil, err
		}
		c.Endpoints = append(c.Endpoints, endpoint)
	}
	return c, nil
}

// inspect verifies that a replica could follow and fence the source, and describes it.
func (s *source) inspect(ctx context.Context) (*metastorepb.FenceUpdateResponse, error) {
	if _, err := pb.NewAuthClient(s).UserList(ctx, &pb.AuthUserListRequest{}); err != nil {
		return nil, errNeedsRoot(err)
	}
	info, err := s.updateFences(ctx, &metastorepb.FenceUpdateRequest{})
	switch {
	case err != nil:
		return nil, fmt.Errorf("inspect the source: %w", err)
	case info.IsReplica:
		return nil, errSourceIsReplica
	case info.Keyspace != "":
		return info, nil
	}
	var header metadata.MD
	r, err := pb.NewMaintenanceClient(s).Status(ctx, &pb.StatusRequest{}, grpc.Header(&header))
	switch {
	case err != nil:
		return nil, fmt.Errorf("read the source's status: %w", err)
	case len(header.Get("metastore-version")) > 0:
		// Its operator would disarm a CORRUPT alarm, and thus remove the fence.
		return nil, fmt.Errorf("the source runs MetaStore %s, which cannot be fenced; upgrade it first", header.Get("metastore-version")[0])
	case metastorepb.HasKeyspaces(r):
		return nil, errors.New("the source is a proxy that hides the keyspaces of a MetaStore cluster; use the members' client URLs")
	case s.keyspace != "":
		return nil, fmt.Errorf("the source keyspace is %q, but the source is etcd, which has no keyspaces", s.keyspace)
	case slices.ContainsFunc([]string{"3.0.", "3.1.", "3.2.", "3.3.", "3.4."}, func(v string) bool {
		return strings.HasPrefix(r.Version, v)
	}):
		return nil, fmt.Errorf("the source runs etcd %s; a replica requires v3.5 or later", r.Version)
	}
	return info, nil
}

// start makes k a replica of src, or updates its configuration if it already is one.
func (m *Manager) start(ctx context.Context, k keyspace, src *source, o startOptions) error {
	info, err := src.inspect(ctx)
	if err != nil {
		return err
	}
	c := o.config
	c.ClusterID = src.clusterID
	c.AllKeyspaces = k.tenant == nil && c.Keyspace == "" && info.Keyspace == defaultKeyspaceName
	var rejoining []observedKeyspace
	if c.AllKeyspaces {
		// Claim the other keyspaces first, so that an interrupted start leaves no standby with a writable one.
		r := *k.replication()
		plan, err := planStart(k, &r, info, o)
		if err == nil && !plan.isUpdate {
			rejoining, err = m.claimKeyspaces(ctx, src, info.Incarnation, plan.discard)
		}
		if err != nil {
			return errors.Join(err, m.releaseKeyspaces(ctx))
		}
	}
	err = k.updateAtRevision(ctx, func(r *state.Replication) (int64, error) {
		plan, err := planStart(k, r, info, o)
		return plan.atRev, err
	})
	switch {
	case !c.AllKeyspaces:
		return err
	case err != nil:
		return errors.Join(err, m.releaseKeyspaces(ctx))
	}
	return m.rejoinKeyspaces(ctx, rejoining)
}

// startPlan describes what a start does.
type startPlan struct {
	// isUpdate is set if only the configuration changes, and discard if the administrator allows the loss of data.
	isUpdate, discard bool
	// atRev is the revision that the keyspace must still have, or 0.
	atRev int64
}

// planStart changes r to the state in which k follows the source that info describes.
func planStart(k keyspace, r *state.Replication, info *metastorepb.FenceUpdateResponse, o startOptions) (p startPlan, err error) {
	c := o.config
	rev := k.rev()
	p = startPlan{discard: o.discardDataAtRevision == rev, atRev: rev}
	// The revision of a healthy replica keeps changing, but its source has all of its data.
	if r.Phase == state.PhaseFollowing && r.Error == "" && r.Divergence == "" && c.ClusterID == r.Source.ClusterID &&
		0 < o.discardDataAtRevision && o.discardDataAtRevision <= rev {
		p = startPlan{discard: true}
	}
	if r.IsReplica() && !p.discard {
		switch {
		case c.ClusterID != r.Source.ClusterID:
			return p, fmt.Errorf("%w; to keep the replica's data, force its promotion; to follow the source anyway, "+
				"discard the replica's data at revision %d",
				errDifferentCluster(c.ClusterID, r.Source.ClusterID), rev)
		case o.discardDataAtRevision != 0:
			return p, fmt.Errorf("the replica is not at revision %d; to load a new snapshot, discard its data at revision %d",
				o.discardDataAtRevision, rev)
		}
		p = startPlan{isUpdate: r.IsStandby() == c.AllKeyspaces}
		endSession(r)
		r.Source = c
		r.Error = ""
		return p, nil
	}
	if err := checkNoForeignFence(&state.Replication{}, info.Fences); err != nil {
		return p, err
	}
	tookOver := hasTakenOver(r, info)
	if !tookOver && !p.discard && r.Phase != state.PhaseLoading {
		err = checkUnused(k.Keyspace(), rev)
	}
	// No snapshot is needed, unless a forced new cluster has since bumped this keyspace's revision.
	incarnation := r.Incarnation()
	if beginReplica(r, c); tookOver && rev <= info.Revision {
		skipLoad(r, info)
	}
	if k.tenant == nil {
		r.SetIncarnation(incarnation)
	}
	return p, err
}

// hasTakenOver reports whether a source was promoted from the keyspace, and has all of its data.
func hasTakenOver(r *state.Replication, info *metastorepb.FenceUpdateResponse) bool {
	return !r.IsReplica() && info.PromotedWith != 0 && slices.Contains(r.Fences, info.PromotedWith)
}

// beginReplica changes r to a replica that waits for a snapshot of c.
func beginReplica(r *state.Replication, c *state.ReplicaSource) {
	next := state.Replication{
		Version: r.Version, Phase: state.PhaseStarting, Source: c, ID: 1 + rand.Uint64N(1<<62),
		Cancelable: !r.IsReplica() || r.Cancelable, StartedAtUnixMillis: time.Now().UnixMilli(),
		Promotion: r.Promotion, Fences: r.Fences,
	}
	if r.Phase == state.PhaseLoading {
		next.Phase = state.PhaseLoading // the old data is already gone
	}
	*r = next
}

// skipLoad lets a new replica continue from its own data.
func skipLoad(r *state.Replication, info *metastorepb.FenceUpdateResponse) {
	r.Phase = state.PhaseFollowing
	r.Cancelable = false
	r.Promotion = nil
	r.Fences = fencesToCopy(r, info)
	r.SourceIncarnation = info.Incarnation
	r.SourceKeyspaceID = info.KeyspaceId
}

// cancelStart undoes beginReplica.
func cancelStart(r *state.Replication) {
	*r = state.Replication{Version: r.Version, Promotion: r.Promotion, Fences: r.Fences, SettingsHash: r.SettingsHash}
}

// checkUnused returns an error if replacing the keyspace's data could lose anything.
func checkUnused(k *state.Keyspace, rev int64) error {
	keys, err := k.KV().Range([]byte{0}, []byte{0}, mvcc.RangeOptions{CountOnly: true})
	if err != nil {
		return err
	}
	users := len(k.Auth().UserNames()) + len(k.Auth().RoleNames())
	reason := "it was promoted"
	if keys.Count > 0 || k.Leases().Len() > 0 || users > 0 {
		reason = fmt.Sprintf("it has %d keys, %d leases, and %d users and roles", keys.Count, k.Leases().Len(), users)
	} else if k.Replication().Promotion == nil {
		return nil
	}
	return fmt.Errorf("%w: %s; to replace them, stop its clients and discard its data at revision %d", errHasData, reason, rev)
}
