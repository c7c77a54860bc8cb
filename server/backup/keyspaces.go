package backup

import (
	"archive/tar"
	"context"
	"errors"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/rpc/metastorepb"
)

// takeKeyspaces uploads all non-default keyspaces, if there are any. If the member fails, it starts over with
// another member.
func (t *taker) takeKeyspaces(ctx context.Context) error {
	for try := 1; ; try++ {
		s, err := t.cluster.next(ctx)
		if err != nil {
			return err
		}
		if err = t.checkSource(s); err == nil {
			err = t.takeKeyspacesFrom(ctx, s)
		}
		_ = s.client.Close() // a close error does not affect the result
		if err == nil {
			return nil
		}
		if err := t.lost(ctx, s, try, err); err != nil {
			return err
		}
	}
}

func (t *taker) takeKeyspacesFrom(ctx context.Context, s *source) error {
	e := &exporter{taker: t, client: metastorepb.NewKeyspacesClient(s.client.ActiveConnection()), hasLeader: s.status.Leader != 0}
	all, err := e.list(ctx)
	if err != nil || len(all) == 0 {
		return err
	}
	mostBytes := int64(tarBytes)
	for _, k := range all {
		// Snapshot pages are at least half full, and JSON escaping can enlarge the CA bundle.
		mostBytes += 2*k.SizeBytes + emptySnapshotBytes + tarBytes + 2*max(k.ClientCaBytes, int64(len(k.GetSettings().GetClientCa())))
	}
	receiving, stop := context.WithCancel(ctx)
	archive := pipe(func(w io.Writer) error { return e.pack(receiving, w, all) })
	o, err := t.store(ctx, keyspacesFile, archive, mostBytes, stop)
	_ = archive.Close() // upload has consumed the pipe or failed
	if errors.Is(err, errNoKeyspaces) {
		return nil
	}
	if err != nil {
		return err
	}
	t.m.Keyspaces = Keyspaces{
		Count: e.packed, ArchiveBytes: o.bytes, StoredBytes: o.storedBytes, ArchiveSHA256: o.sha256, StoredSHA256: o.storedSHA256,
	}
	return nil
}

// errNoKeyspaces aborts the upload of an empty tar file.
var errNoKeyspaces = errors.New("all keyspaces were deleted during the backup")

// emptySnapshotBytes is an upper bound for the snapshot size of an empty keyspace.
const emptySnapshotBytes = 1 << 20

// exporter streams a member's keyspaces into a tar file.
type exporter struct {
	*taker
	client    metastorepb.KeyspacesClient
	hasLeader bool
	packed    int // number of keyspaces written
}

// list returns the keyspaces that can be exported.
func (e *exporter) list(ctx context.Context) ([]*metastorepb.Keyspace, error) {
	// A member without a leader cannot serve a linearizable list, so accept its local view.
	r, err := e.client.List(ctx, &metastorepb.KeyspaceListRequest{Serializable: !e.hasLeader, OmitClientCa: true})
	if err != nil && !withoutKeyspaces(err) {
		return nil, err
	}
	return slices.DeleteFunc(r.GetKeyspaces(), func(k *metastorepb.Keyspace) bool {
		if k.Importing {
			e.o.Logger.Warn("skipping a keyspace that is still being imported", "keyspace", k.Name)
		}
		return k.Importing
	}), nil
}

// writeTar exports the keyspaces and writes them to w as a tar file.
func (e *exporter) pack(ctx context.Context, w io.Writer, all []*metastorepb.Keyspace) error {
	archive := tar.NewWriter(w)
	for _, k := range all {
		var in *incoming
		settings, err := e.settings(ctx, k)
		if err == nil {
			in, err = e.export(ctx, k.Name)
		}
		if status.Code(err) == codes.NotFound {
			e.o.Logger.Info("skipping a keyspace that was deleted during the backup", "keyspace", k.Name)
			continue
		}
		if err != nil {
			return memberError{err}
		}
		if err := e.copyIfWanted(in, e.fileOf(k.Name)); err != nil {
			return err
		}
		info := keyspaceOf(k.Name, k.Id, settings)
		info.Revision, info.CompactRevision = max(in.Revision, 1), max(in.Compaction.Scheduled, 0)
		if err := errors.Join(info.pack(archive, in), in.close()); err != nil {
			return err
		}
		e.packed++
	}
	if e.packed == 0 {
		return errNoKeyspaces
	}
	return archive.Close()
}

// settings returns the settings of a listed keyspace, including the CA bundle that the list omits.
func (e *exporter) settings(ctx context.Context, k *metastorepb.Keyspace) (*metastorepb.KeyspaceSettings, error) {
	if k.ClientCaBytes == 0 { // there is no CA bundle, or an older member included it in the list
		return k.Settings, nil
	}
	r, err := e.client.Get(ctx, &metastorepb.KeyspaceGetRequest{Name: k.Name, Serializable: !e.hasLeader})
	return r.GetKeyspace().GetSettings(), err
}

func keyspaceOf(name string, id uint32, s *metastorepb.KeyspaceSettings) keyspace {
	return keyspace{
		Name: name, ID: id, QuotaBytes: s.GetQuotaBytes(), RequestsPerSecond: s.GetRequestsPerSecond(),
		Watchers: s.GetWatchers(), ClientCA: string(s.GetClientCa()), HistorySeconds: s.GetHistorySeconds(),
	}
}

// export starts receiving a keyspace's snapshot. If the member has a leader, the snapshot includes all writes
// acknowledged before the call.
func (e *exporter) export(ctx context.Context, name string) (*incoming, error) {
	stream, err := e.client.Export(ctx, &metastorepb.KeyspaceExportRequest{Name: name, Linearizable: e.hasLeader})
	if err != nil {
		return nil, err
	}
	return receiveSnapshot(stream.Header, func() ([]byte, uint64, error) {
		r, err := stream.Recv()
		return r.GetBlob(), r.GetRemainingBytes(), err
	}, e.fileOf(name))
}

// spoolPath returns the local path at which a keyspace's snapshot is spooled.
func (e *exporter) fileOf(name string) string { return filepath.Join(e.scratch.dir, name+".db") }

// isKeyspaceAPIUnavailable reports whether an error from List means that there are no other keyspaces to back
// up: the member runs etcd or an older version, or the endpoint is the address of a single keyspace.
func withoutKeyspaces(err error) bool {
	return status.Code(err) == codes.Unimplemented || fromKeyspace(err)
}

// isKeyspaceEndpointError reports whether an error from List means that the endpoint is the address of a
// single keyspace.
func fromKeyspace(err error) bool {
	s := status.Convert(err)
	return s.Code() == codes.PermissionDenied && strings.HasSuffix(s.Message(), "is for the default keyspace only")
}

// isKeyspaceEndpoint reports whether the member's endpoint is the address of a single keyspace. It returns an
// error if that cannot be determined.
func (s *source) isKeyspace(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	_, err := metastorepb.NewKeyspacesClient(s.client.ActiveConnection()).List(ctx, &metastorepb.KeyspaceListRequest{Serializable: true, OmitClientCa: true})
	switch {
	case fromKeyspace(err):
		return true, nil
	case err == nil, status.Code(err) == codes.Unimplemented:
		return false, nil
	}
	return false, failure.Errorf(memberReason(err), "%s has no leader, and checking whether it is the address of a keyspace failed: %w", s.endpoint, err)
}
