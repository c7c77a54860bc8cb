package member

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/server/rpc/metastorepb"
)

// sourceTimeout is added to the timeout of a request during which the member connects to a replica's source.
const sourceTimeout = 10 * time.Second

// RefusedError is a request that the members have refused without changing anything.
type RefusedError struct{ Message string }

func (e RefusedError) Error() string { return e.Message }

// ReplicaAdmin manages the keyspaces that replicate etcd or another cluster. An empty keyspace name means the
// default keyspace. Its requests need cluster administrator permissions, and return the resulting state.
type ReplicaAdmin interface {
	// GetReplica succeeds for any keyspace, even if the members' version has no replicas.
	GetReplica(ctx context.Context, endpoints []string, keyspace string) (Replica, error)
	// StartReplica makes a keyspace a replica, or updates the source of one.
	StartReplica(ctx context.Context, endpoints []string, keyspace string, s ReplicaSource, discardDataAtRevision int64) (Replica, error)
	// PromoteReplica requests a promotion. Only a forced one has finished on return.
	PromoteReplica(ctx context.Context, endpoints []string, keyspace string, force bool) (Replica, error)
	// DetachReplica promotes a replica at once, and never writes to its source.
	DetachReplica(ctx context.Context, endpoints []string, keyspace string) (Replica, error)
	// AbortReplica cancels an unfinished promotion, or else a start that has not changed any data.
	AbortReplica(ctx context.Context, endpoints []string, keyspace string) (Replica, error)
}

// ReplicaSource is the store that a replica follows, with the credentials for it.
type ReplicaSource struct {
	Endpoints          []string
	Keyspace           string
	CA, Cert, Key      []byte
	Username, Password string
	// Tag identifies this configuration in Replica.Tag.
	Tag string
}

// Replica is a keyspace's role in replication. For a standby, Lag, Error and Diverged cover all of its
// keyspaces.
type Replica struct {
	Phase    v1alpha1.ReplicaPhase
	Revision int64
	// HasSource is set from the start of a replica until its promotion.
	HasSource bool
	// AllKeyspaces is set for the default keyspace of a standby, and BelongsToStandby for its other keyspaces.
	AllKeyspaces, BelongsToStandby bool
	// IsStandbyLoading is set while a keyspace of a standby has never caught up, and is not failing.
	IsStandbyLoading bool
	Tag              string
	Lag              time.Duration
	// Error is the reason why replication is failing, and PromotionError why the last promotion was refused.
	Error, PromotionError string
	PromotionRequested    bool
	// Diverged is set if the source has lost data that the replica has, which Error describes. DivergedKeyspace is
	// set too if that concerns a keyspace of this standby, but not its default keyspace.
	Diverged         bool
	DivergedKeyspace string
	// PromotionID tells the last promotion from earlier ones. It is empty unless Phase is Promoted.
	PromotionID string
	// Fenced is set if the promotion of one of its own replicas has made the keyspace reject writes.
	Fenced bool
	// Details describes the state in one line.
	Details string
	// Warnings, set by StartReplica, name the settings of the source that the replica does not match.
	Warnings []string
}

// GetReplica implements ReplicaAdmin.
func (e *EtcdClient) GetReplica(ctx context.Context, endpoints []string, keyspace string) (Replica, error) {
	r, err := callReplicas(ctx, e, endpoints, 0, metastorepb.ReplicasClient.Status, &metastorepb.ReplicaStatusRequest{Keyspace: keyspace})
	if errors.Is(err, errReplicasUnsupported) {
		return Replica{Phase: v1alpha1.ReplicaNone}, nil
	}
	return r, err
}

// StartReplica implements ReplicaAdmin.
func (e *EtcdClient) StartReplica(
	ctx context.Context, endpoints []string, keyspace string, s ReplicaSource, discardDataAtRevision int64,
) (Replica, error) {
	return callReplicas(ctx, e, endpoints, sourceTimeout, metastorepb.ReplicasClient.Start, &metastorepb.ReplicaStartRequest{
		Keyspace: keyspace, DiscardDataAtRevision: discardDataAtRevision, Source: &metastorepb.ReplicaSource{
			Endpoints: s.Endpoints, Keyspace: s.Keyspace, Ca: s.CA, Cert: s.Cert, Key: s.Key, Username: s.Username,
			Password: s.Password, Tag: s.Tag,
		},
	})
}

// PromoteReplica implements ReplicaAdmin.
func (e *EtcdClient) PromoteReplica(ctx context.Context, endpoints []string, keyspace string, force bool) (Replica, error) {
	return callReplicas(ctx, e, endpoints, sourceTimeout, metastorepb.ReplicasClient.Promote,
		&metastorepb.ReplicaPromoteRequest{Keyspace: keyspace, Force: force})
}

// DetachReplica implements ReplicaAdmin.
func (e *EtcdClient) DetachReplica(ctx context.Context, endpoints []string, keyspace string) (Replica, error) {
	r, err := callReplicas(ctx, e, endpoints, sourceTimeout, metastorepb.ReplicasClient.Detach,
		&metastorepb.ReplicaDetachRequest{Keyspace: keyspace})
	if errors.Is(err, errReplicasUnsupported) {
		return r, RefusedError{"spec.replicaOf.promote is Detach, which members up to version 0.3.0 do not support; " +
			"upgrade the cluster, and do not use Force instead, because that fences the source"}
	}
	return r, err
}

// AbortReplica implements ReplicaAdmin.
func (e *EtcdClient) AbortReplica(ctx context.Context, endpoints []string, keyspace string) (Replica, error) {
	return callReplicas(ctx, e, endpoints, 0, metastorepb.ReplicasClient.Abort, &metastorepb.ReplicaAbortRequest{Keyspace: keyspace})
}

var errReplicasUnsupported = RefusedError{"the members' version does not support replicas; upgrade the cluster"}

func callReplicas[R any](ctx context.Context, e *EtcdClient, endpoints []string, extraTimeout time.Duration,
	method func(metastorepb.ReplicasClient, context.Context, R, ...grpc.CallOption) (*metastorepb.ReplicaStatusResponse, error),
	request R) (Replica, error) {
	patient := *e
	patient.options.AdminRequestTimeout += extraTimeout
	var resp *metastorepb.ReplicaStatusResponse
	err := patient.callAsAdmin(ctx, endpoints, func(ctx context.Context, c grpc.ClientConnInterface) (err error) {
		resp, err = method(metastorepb.NewReplicasClient(c), ctx, request)
		return err
	})
	switch s := grpcstatus.Convert(err); {
	case errors.Is(err, ErrKeyspacesUnsupported):
		return Replica{}, errReplicasUnsupported
	case s.Code() == codes.FailedPrecondition, s.Code() == codes.InvalidArgument:
		return Replica{}, RefusedError{s.Message()}
	case err != nil:
		return Replica{}, err
	}
	return replicaFromStatus(resp), nil
}

func replicaFromStatus(resp *metastorepb.ReplicaStatusResponse) Replica {
	r := resp.GetReplica()
	out := Replica{
		Phase: v1alpha1.ReplicaPhase(r.GetPhase().Name()), Revision: r.GetRevision(), HasSource: r.GetSource() != nil,
		Tag: r.GetSource().GetTag(),
		Lag: time.Duration(r.GetLagMillis()) * time.Millisecond, Error: r.GetError(), PromotionError: r.GetPromotionError(),
		PromotionRequested: r.GetPromotionRequested(), Fenced: r.GetFenced(), Details: r.Details(),
		IsStandbyLoading: resp.IsStandbyLoading(), Diverged: r.GetDiverged(), Warnings: resp.GetWarnings(),
		AllKeyspaces: r.GetAllKeyspaces(), BelongsToStandby: belongsToStandby(r),
	}
	if out.Phase == v1alpha1.ReplicaPromoted {
		// The revision alone repeats if a keyspace is idle, as the default keyspace often is.
		out.PromotionID = fmt.Sprintf("r%d-t%d", r.GetPromotedRevision(), r.GetSyncedAtMillis())
	}
	for _, k := range resp.GetKeyspaces() {
		if !belongsToStandby(k) {
			continue // a tenant that is fenced, promoted or has its own source does not affect the cluster
		}
		out.Lag = max(out.Lag, time.Duration(k.GetLagMillis())*time.Millisecond)
		isFirstDiverged := k.GetDiverged() && !out.Diverged
		if isFirstDiverged {
			out.Diverged = true
			out.DivergedKeyspace = k.GetKeyspace()
		}
		isFirstError := out.Error == "" && k.GetError() != ""
		if isFirstDiverged || isFirstError {
			out.Error = fmt.Sprintf("keyspace %s: %s", k.GetKeyspace(), k.GetError())
		}
	}
	return out
}

func belongsToStandby(r *metastorepb.Replica) bool {
	return r.GetSource() != nil && len(r.GetSource().GetEndpoints()) == 0
}
