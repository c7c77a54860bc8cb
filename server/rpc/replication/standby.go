package replication

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"

	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
)

// rootIdentity authorizes the commands with which a standby manages its keyspaces.
var rootIdentity = auth.Identity{User: "root"}

// followKeyspaces makes each keyspace of the source a child: a replica with the same name, which inherits this
// one's endpoints and credentials. It soft-deletes the children whose keyspace the source has deleted.
func (s *session) followKeyspaces(ctx context.Context) error {
	list, err := metastorepb.NewKeyspacesClient(s.src).List(ctx, &metastorepb.KeyspaceListRequest{})
	if err != nil {
		return fmt.Errorf("list the source's keyspaces: %w", err)
	}
	var errs []error
	listed := map[string]bool{}
	for _, theirs := range list.Keyspaces {
		if listed[theirs.Name] = true; theirs.Importing || theirs.Reloading {
			if s.k.replication().PromotionRequested {
				errs = append(errs, refuse("the source is still importing keyspace %s", theirs.Name))
			}
			continue
		}
		if err := s.followKeyspace(ctx, theirs); err != nil {
			errs = append(errs, fmt.Errorf("keyspace %s: %w", theirs.Name, err))
		}
	}
	for _, k := range s.children(s.k) {
		if !listed[k.name()] && k.replication().IsReplica() {
			errs = append(errs, s.softDelete(ctx, k, "the source has deleted it"))
		}
	}
	if err := errors.Join(errs...); err != nil || !s.k.replication().DiscardKeyspaces {
		return err
	}
	return s.update(ctx, func(r *state.Replication) error { r.DiscardKeyspaces = false; return nil })
}

func (s *session) followKeyspace(ctx context.Context, theirs *metastorepb.Keyspace) error {
	settings := state.KeyspaceSettings{
		QuotaBytes: theirs.Settings.GetQuotaBytes(), RequestsPerSecond: theirs.Settings.GetRequestsPerSecond(),
		MaxWatchers:             theirs.Settings.GetWatchers(),
		HistoryRetentionSeconds: theirs.Settings.GetHistorySeconds(), ClientCA: append([]byte{}, theirs.Settings.GetClientCa()...),
	}
	local := s.opts.Catalog.FindKeyspace(theirs.Name)
	if local == nil {
		var err error
		if local, err = s.opts.Catalog.CreateKeyspace(ctx, rootIdentity,
			state.KeyspaceInfo{Name: theirs.Name, Settings: settings}); err != nil {
			return err
		}
	}
	if !local.IsServable() {
		return state.ErrKeyspaceMoving
	}
	k, parent := s.tenantKeyspace(local), s.k.replication()
	r := k.replication()
	if r.ParentID == parent.ID && !r.IsReplica() {
		return nil // the keyspace is already promoted
	}
	// The ID of a keyspace changes when it is moved, restored or recreated. Only the last changes its cluster ID.
	if r.ParentID != parent.ID || s.sourceKeyspaceIDs[theirs.Name] != theirs.Id {
		src, err := s.src.withKeyspace(ctx, theirs.Name)
		if err != nil {
			return err
		}
		if r.ParentID != parent.ID {
			err = s.start(ctx, k, src, startOptions{config: &state.ReplicaSource{Keyspace: theirs.Name}, parentID: parent.ID})
		}
		if r.ParentID == parent.ID && r.Source.ClusterID != src.clusterID || errors.Is(err, errHasData) && parent.DiscardKeyspaces {
			if err := s.softDelete(ctx, k, "the source has another keyspace with this name"); err != nil {
				return err
			}
			return s.followKeyspace(ctx, theirs)
		}
		if errors.Is(err, errHasData) {
			return fmt.Errorf(
				"%w; delete it here, or replace all such keyspaces: start the standby again and discard its data at revision %d",
				errHasData, s.k.rev())
		} else if err != nil {
			return err
		}
		s.sourceKeyspaceIDs[theirs.Name] = theirs.Id
	}
	return s.copySettings(ctx, k, theirs.Settings, settings)
}

// copySettings applies the source's settings only when they change there, so that the standby can override them.
func (s *session) copySettings(
	ctx context.Context, k keyspace, theirs *metastorepb.KeyspaceSettings, settings state.KeyspaceSettings,
) error {
	encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(theirs)
	h := fnv.New64a()
	_, _ = h.Write(encoded) // writing to a hash never fails
	if err != nil || k.replication().SettingsHash == h.Sum64() {
		return err
	}
	c := state.NewChangeSettingsCommand(k.name(), state.SettingsChange{
		QuotaBytes: &settings.QuotaBytes, RequestsPerSecond: &settings.RequestsPerSecond, MaxWatchers: &settings.MaxWatchers,
		HistoryRetentionSeconds: &settings.HistoryRetentionSeconds, ClientCA: settings.ClientCA,
	})
	c.Caller = rootIdentity
	if err := s.k.propose(ctx, c); err != nil {
		return err
	}
	return k.update(ctx, func(r *state.Replication) error { r.SettingsHash = h.Sum64(); return nil })
}

func (s *session) softDelete(ctx context.Context, k keyspace, reason string) error {
	if !s.isOwner() {
		return errSessionEnded
	}
	s.log.Warn("soft-deleting a keyspace of the standby", "name", k.name(), "reason", reason)
	_, err := s.opts.Catalog.SoftDeleteKeyspace(ctx, rootIdentity, k.Info().ID)
	return err
}

// promoteKeyspaces requests the promotion of all children, and reports whether it has finished. They must be
// promoted first, because they need this replica's credentials.
func (s *session) promoteKeyspaces(ctx context.Context) (done bool, err error) {
	pending := slices.DeleteFunc(s.children(s.k), func(k keyspace) bool { return !k.replication().IsReplica() })
	allFollowing := true
	for _, k := range pending {
		r := k.replication()
		if r.PromotionError != "" {
			return false, refuse("keyspace %s: %s", k.name(), r.PromotionError)
		}
		allFollowing = allFollowing && r.Phase == state.PhaseFollowing && r.Error == ""
	}
	// Wait for a child that is failing, so that the standby is not left partly promoted.
	for _, k := range pending {
		if allFollowing && !k.replication().PromotionRequested && s.isOwner() {
			if err := setPromotionRequested(ctx, k, true); err != nil {
				return false, err
			}
		}
	}
	return len(pending) == 0, nil
}

// checkKeyspacesPromoted returns an error if the source has created a keyspace during the promotion.
func (s *session) checkKeyspacesPromoted(ctx context.Context) error {
	list, err := metastorepb.NewKeyspacesClient(s.src).List(ctx, &metastorepb.KeyspaceListRequest{})
	if err != nil {
		return fmt.Errorf("list the source's keyspaces: %w", err)
	}
	promoted := map[string]bool{}
	for _, k := range s.children(s.k) {
		promoted[k.name()] = !k.replication().IsReplica()
	}
	for _, theirs := range list.Keyspaces {
		if !promoted[theirs.Name] {
			return fmt.Errorf("the source has a new keyspace, %s", theirs.Name)
		}
	}
	return nil
}
