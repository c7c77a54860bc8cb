package replication

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/admin"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
)

// maxStepsPerKeyspace is the length of the longest sequence of steps: claim, soft-delete, create, clear, bind, follow.
const maxStepsPerKeyspace = 6

// rootIdentity authorizes the commands with which a standby manages its keyspaces.
var rootIdentity = auth.Identity{User: "root"}

// followKeyspaces makes each keyspace of the source a child: a replica with the same name, which inherits this
// one's endpoints and credentials. keyspaceFacts.nextStep decides what that takes.
func (s *session) followKeyspaces(ctx context.Context, incarnation uint64) error {
	o := &observer{Manager: s.Manager, src: s.src, lister: &s.sourceKeyspaces, incarnation: incarnation}
	list, err := o.lister.list(ctx, s.src)
	if err != nil {
		return err
	}
	names := slices.Collect(maps.Keys(list.byName))
	for _, k := range s.tenants() {
		names = append(names, k.name())
	}
	slices.Sort(names)
	var errs []error
	for _, name := range slices.Compact(names) {
		if list.byName[name] != nil && list.find(name) == nil && s.k.replication().PromotionRequested {
			errs = append(errs, refuse("the source is still importing keyspace %s", name))
		}
		if err := s.followKeyspace(ctx, o, list, name); err != nil {
			errs = append(errs, fmt.Errorf("keyspace %s: %w", name, err))
		}
	}
	return errors.Join(errs...)
}

func (s *session) followKeyspace(ctx context.Context, o *observer, list keyspaceList, name string) error {
	for range maxStepsPerKeyspace {
		k, f, err := o.observe(ctx, name, list.find(name))
		if errors.Is(err, errKeyspaceChanging) {
			return nil
		} else if err != nil {
			return err
		}
		if !s.isOwner() {
			return errSessionEnded
		}
		switch f.nextStep() {
		case stepNone:
			return nil
		case stepFollow:
			if f.local.Phase == state.PhaseFollowing && f.local.SourceIncarnation != f.incarnation {
				return wake(ctx, k) // its session has yet to find out whether this is the same keyspace
			}
			return s.copySettings(ctx, k, f.source, list.digest != 0)
		case stepConflict:
			return refuse("it has data of its own here; to copy the source's keyspace instead, delete it here")
		case stepDiverge:
			s.recordDivergence(ctx, k, errors.New("the source has lost this keyspace: it has no record of its deletion"),
				func(r *state.Replication) bool { return r.ID == f.local.ID })
			return nil
		case stepCreate:
			err = s.createClaimed(ctx, f.source)
		case stepClaim:
			err = claim(ctx, k, f)
		case stepClear:
			err = clearClaimed(ctx, k)
		case stepBind:
			if err = s.bind(ctx, k, f); f.sourceClusterID == 0 {
				return err
			}
		case stepRejoin:
			err = s.rejoin(ctx, k, f)
		case stepSoftDelete:
			s.log.Warn("soft-deleting a keyspace of the standby", "name", name, "deleted-on-source", f.deletion != nil)
			_, err = s.opts.Catalog.SoftDeleteKeyspace(ctx, rootIdentity, k.Info().ID)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// changeObserved commits a change to a keyspace's replication state, unless its role or its data has changed since f
// was observed.
func changeObserved(ctx context.Context, k keyspace, f keyspaceFacts, change func(*state.Replication)) error {
	return k.updateAtRevision(ctx, func(r *state.Replication) (rev int64, _ error) {
		if !r.IsReplica() {
			rev = f.rev
		}
		roleChanged := r.ID != f.local.ID || r.IsReplica() != f.local.IsReplica()
		dataChanged := !roleChanged && rev != 0 && rev != k.rev()
		if roleChanged || dataChanged {
			return 0, errors.New("it has changed concurrently")
		}
		change(r)
		return rev, nil
	})
}

func claim(ctx context.Context, k keyspace, f keyspaceFacts) error {
	return changeObserved(ctx, k, f, func(r *state.Replication) { beginReplica(r, &state.ReplicaSource{Keyspace: f.name}) })
}

func (m *Manager) rejoin(ctx context.Context, k keyspace, f keyspaceFacts) error {
	return changeObserved(ctx, k, f, func(r *state.Replication) {
		beginReplica(r, &state.ReplicaSource{Keyspace: f.name, ClusterID: f.sourceClusterID})
		skipLoad(r, f.sourceFences)
		r.ParentID = m.defaultKeyspace().replication().ID
	})
}

// createClaimed creates a keyspace through an import, so that it is a replica before any client can write to it. The
// cluster removes the keyspace if the import fails.
func (s *session) createClaimed(ctx context.Context, theirs *metastorepb.Keyspace) error {
	theirs, err := s.withClientCA(ctx, theirs)
	if err != nil {
		return err
	}
	catalog := s.opts.Catalog
	r := &state.Replication{Version: 1}
	defer catalog.BeginImport(theirs.Name)()
	info := state.KeyspaceInfo{Name: theirs.Name, Settings: settingsOf(s.withSupportedSettings(theirs)), Importing: true}
	k, err := catalog.CreateKeyspace(ctx, rootIdentity, info)
	if err != nil {
		return err
	}
	beginReplica(r, &state.ReplicaSource{Keyspace: theirs.Name})
	r.Cancelable = false
	if err := catalog.ProposeImport(ctx, rootIdentity, k, state.NewImportRowsCommand(k.ID(), k.ReplicationChunk(r))); err != nil {
		return err
	}
	if err := catalog.ProposeImport(ctx, rootIdentity, k, state.NewFinishImportCommand(k.ID())); err != nil {
		return err
	}
	return catalog.AwaitKeyspace(ctx, theirs.Name)
}

// clearClaimed takes the first step of a load, in a session that lasts only for that command.
func clearClaimed(ctx context.Context, k keyspace) error {
	var id uint64
	err := k.update(ctx, func(r *state.Replication) error {
		if !isClaimed(k.name(), r) {
			return errSessionEnded
		}
		id = r.Version + 1
		r.Session = id
		return nil
	})
	if err != nil {
		return err
	}
	return k.propose(ctx, state.NewReplicaDiscardCommand(id, 0, 0, 0))
}

// bind gives a keyspace that has never loaded the identity of its source, or else reports why that is unknown.
func (s *session) bind(ctx context.Context, k keyspace, f keyspaceFacts) error {
	problem := ""
	if f.sourceClusterID == 0 {
		if problem = "the source's keyspace is loading a snapshot"; f.local.Error == problem {
			return nil
		}
	}
	return changeObserved(ctx, k, f, func(r *state.Replication) {
		endSession(r)
		r.Source = &state.ReplicaSource{Keyspace: f.name, ClusterID: f.sourceClusterID}
		r.Error = problem
		r.ParentID = s.k.replication().ID
	})
}

// copySettings applies the source's settings only when they change there, so that the standby can override them. It
// also records the keyspace's digest, which makes its session poll.
func (s *session) copySettings(ctx context.Context, k keyspace, theirs *metastorepb.Keyspace, hasDigest bool) error {
	theirs = s.withSupportedSettings(theirs)
	var digest uint64
	if hasDigest {
		if digest = admin.MetadataDigest(theirs); digest == k.replication().SourceDigest {
			return nil
		}
	}
	theirs, err := s.withClientCA(ctx, theirs)
	if err != nil {
		return err
	}
	theirs = s.withSupportedSettings(theirs) // withClientCA may have read them again
	encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(theirs.Settings)
	h := fnv.New64a()
	_, _ = h.Write(encoded) // writing to a hash never fails
	r := k.replication()
	isUnchanged := r.SettingsHash == h.Sum64() && r.SourceDigest == digest
	if err != nil || isUnchanged {
		return err
	}
	if settings := settingsOf(theirs); r.SettingsHash != h.Sum64() {
		change := state.SettingsChange{
			QuotaBytes: &settings.QuotaBytes, RequestsPerSecond: &settings.RequestsPerSecond, MaxWatchers: &settings.MaxWatchers,
			HistoryRetentionSeconds: &settings.HistoryRetentionSeconds, ClientCA: settings.ClientCA,
		}
		if s.storesQuotaProtection() {
			change.QuotaProtection = &settings.QuotaProtection
		}
		c := state.NewChangeSettingsCommand(k.name(), change)
		c.Caller = rootIdentity
		if err := s.k.propose(ctx, c); err != nil {
			return err
		}
	}
	return k.update(ctx, func(r *state.Replication) error {
		r.SettingsHash = h.Sum64()
		r.SourceDigest = digest
		return nil
	})
}

// wake makes a keyspace's session poll until copySettings records a digest again.
func wake(ctx context.Context, k keyspace) error {
	if k.replication().SourceDigest == 0 {
		return nil
	}
	return k.update(ctx, func(r *state.Replication) error { r.SourceDigest = 0; return nil })
}

// withClientCA completes a keyspace from the source's list, which omits the client CAs.
func (s *session) withClientCA(ctx context.Context, theirs *metastorepb.Keyspace) (*metastorepb.Keyspace, error) {
	if theirs.ClientCaBytes == int64(len(theirs.Settings.GetClientCa())) {
		return theirs, nil
	}
	r, err := metastorepb.NewKeyspacesClient(s.src).Get(ctx, &metastorepb.KeyspaceGetRequest{Name: theirs.Name, Serializable: true})
	if err != nil {
		return nil, fmt.Errorf("read its settings from the source: %w", err)
	}
	return r.Keyspace, nil
}

func (s *session) storesQuotaProtection() bool {
	return s.k.Keyspace().FeatureLevel() >= state.FeatureLevelExtendedSettings
}

// withSupportedSettings returns the source's keyspace without the settings that the standby's feature level lacks.
// They appear as a change of the source when that level rises.
func (s *session) withSupportedSettings(theirs *metastorepb.Keyspace) *metastorepb.Keyspace {
	if theirs.GetSettings().GetQuotaProtection() != 0 && !s.storesQuotaProtection() {
		theirs = proto.CloneOf(theirs)
		theirs.Settings.QuotaProtection = nil
	}
	return theirs
}

func settingsOf(k *metastorepb.Keyspace) state.KeyspaceSettings {
	s := k.GetSettings()
	return state.KeyspaceSettings{
		QuotaBytes: s.GetQuotaBytes(), RequestsPerSecond: s.GetRequestsPerSecond(), MaxWatchers: s.GetWatchers(),
		HistoryRetentionSeconds: s.GetHistorySeconds(), ClientCA: append([]byte{}, s.GetClientCa()...),
		QuotaProtection: s.GetQuotaProtection(),
	}
}
