package replication

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/admin"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/state"
)

// startTimeout limits how long an RPC waits for the source.
const startTimeout = 10 * time.Second

// Service implements the Replicas service.
type Service struct {
	metastorepb.UnsafeReplicasServer
	m *Manager
}

// Service returns the Replicas service of the Manager.
func (m *Manager) Service() *Service { return &Service{m: m} }

// serve calls do with the current state of the named keyspace, and returns its status.
func (s *Service) serve(ctx context.Context, name string, do func(keyspace) error) (*metastorepb.ReplicaStatusResponse, error) {
	o := s.m.opts
	k := s.m.defaultKeyspace()
	if name != "" && name != defaultKeyspaceName {
		tenant, err := o.DefaultServer.ResolveTenantServer(ctx, name)
		if err != nil {
			return nil, err
		}
		k = keyspace{tenant.Backend(), tenant}
	}
	if err := k.ReadBarrier(ctx); err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	if err := do(k); err != nil {
		// Errors of the source must not look like those of this cluster, or clients would try to log in again.
		return nil, status.Error(codes.FailedPrecondition, errorText(err))
	}
	return s.m.status(k), nil
}

// Status implements metastorepb.ReplicasServer.
func (s *Service) Status(ctx context.Context, r *metastorepb.ReplicaStatusRequest) (*metastorepb.ReplicaStatusResponse, error) {
	return s.serve(ctx, r.Keyspace, func(keyspace) error { return nil })
}

// Start implements metastorepb.ReplicasServer. It validates the source before it checks the caller's permission.
func (s *Service) Start(ctx context.Context, r *metastorepb.ReplicaStartRequest) (*metastorepb.ReplicaStatusResponse, error) {
	config, err := parseSource(r.Source)
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	if err := s.m.opts.DefaultServer.RequireAdmin(ctx); err != nil {
		return nil, err
	}
	var warnings []string
	resp, err := s.serve(ctx, r.Keyspace, func(k keyspace) error {
		if err := s.m.checkFeatureLevel(ctx, k, "upgrade all members of this cluster, then run: metastore upgrade finish"); err != nil {
			return err
		}
		connectCtx, cancel := context.WithTimeout(ctx, startTimeout)
		defer cancel()
		src, err := connect(connectCtx, config, 0)
		if err != nil {
			return err
		}
		defer src.close()
		warnings = s.m.warnings(ctx, k, src)
		return s.m.start(ctx, k, src, startOptions{config: config, discardDataAtRevision: r.DiscardDataAtRevision})
	})
	if err == nil {
		resp.Warnings = warnings
	}
	return resp, err
}

// checkFeatureLevel fails unless the cluster supports replicas. advice says how to finish its upgrade.
func (m *Manager) checkFeatureLevel(ctx context.Context, k keyspace, advice string) error {
	if k.Keyspace().FeatureLevel() >= state.FeatureLevelReplicas {
		return nil
	}
	switch needsUpgrade, err := admin.NeedsUpgrade(ctx, m.opts.Backend, state.FeatureLevelReplicas); {
	case err != nil:
		return errors.New(status.Convert(err).Message())
	case needsUpgrade:
		return fmt.Errorf("replicas require feature level %d; %s", state.FeatureLevelReplicas, advice)
	}
	return nil
}

var errNotAReplica = errors.New("the keyspace is not a replica")

// Promote implements metastorepb.ReplicasServer.
func (s *Service) Promote(ctx context.Context, request *metastorepb.ReplicaPromoteRequest) (*metastorepb.ReplicaStatusResponse, error) {
	return s.serve(ctx, request.Keyspace, func(k keyspace) error {
		r := k.replication()
		switch {
		case request.Force:
			return s.m.forcePromotion(ctx, k, false)
		case !r.IsReplica():
			return checkPromoted(r)
		case r.Divergence != "":
			return errors.New(s.m.problem(k))
		}
		connectCtx, cancel := context.WithTimeout(ctx, startTimeout)
		defer cancel()
		src, err := s.m.connect(connectCtx, k, r)
		if err != nil {
			return fmt.Errorf("%w; if the source is lost, force the promotion", err)
		}
		src.close()
		// The session promotes the children; forget their earlier refusals.
		for _, child := range s.m.children(k) {
			if child.replication().PromotionError != "" {
				if err := ignoreDeleted(setPromotionRequested(ctx, child, false)); err != nil {
					return err
				}
			}
		}
		return setPromotionRequested(ctx, k, true)
	})
}

// Detach implements metastorepb.ReplicasServer.
func (s *Service) Detach(ctx context.Context, request *metastorepb.ReplicaDetachRequest) (*metastorepb.ReplicaStatusResponse, error) {
	return s.serve(ctx, request.Keyspace, func(k keyspace) error { return s.m.forcePromotion(ctx, k, true) })
}

// checkPromoted returns the result of promoting a keyspace that is not a replica.
func checkPromoted(r *state.Replication) error {
	switch {
	case r.IsFenced():
		return errors.New("the keyspace is fenced, because a replica of it was promoted; to switch back, start a replica " +
			"here first, or unfence the keyspace if that replica is lost")
	case r.Promotion == nil:
		return errNotAReplica
	}
	return nil
}

func setPromotionRequested(ctx context.Context, k keyspace, requested bool) error {
	return k.update(ctx, func(r *state.Replication) error {
		if !requested && r.PromotionRequested {
			endSession(r)
		}
		r.PromotionRequested = requested && r.IsReplica()
		r.PromotionError = ""
		return nil
	})
}

// Abort implements metastorepb.ReplicasServer.
func (s *Service) Abort(ctx context.Context, request *metastorepb.ReplicaAbortRequest) (*metastorepb.ReplicaStatusResponse, error) {
	return s.serve(ctx, request.Keyspace, func(k keyspace) error {
		err := k.update(ctx, func(r *state.Replication) error {
			switch {
			case r.PromotionRequested || r.PromotionError != "":
				endSession(r)
				r.PromotionRequested = false
				r.PromotionError = ""
			case r.Cancelable:
				cancelStart(r)
			case r.IsReplica():
				return errors.New("there is nothing to abort: the replica has no pending promotion, and has already replaced its data")
			case r.Promotion != nil:
				return errors.New("there is nothing to abort: the keyspace is already promoted")
			default:
				return errNotAReplica
			}
			return nil
		})
		for _, child := range s.m.children(k) {
			if err == nil && child.replication().PromotionRequested {
				err = ignoreDeleted(setPromotionRequested(ctx, child, false))
			}
		}
		if err != nil || k.tenant != nil {
			return err
		}
		return s.m.releaseKeyspaces(ctx)
	})
}

// Unfence implements metastorepb.ReplicasServer.
func (s *Service) Unfence(ctx context.Context, request *metastorepb.ReplicaUnfenceRequest) (*metastorepb.ReplicaStatusResponse, error) {
	return s.serve(ctx, request.Keyspace, func(k keyspace) error { return unfence(ctx, k) })
}
