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
func (t *backupWriter) takeKeyspaces(ctx context.Context) error {
	for attempt := 1; ; attempt++ {
		s, err := t.selector.selectForSnapshot(ctx)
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
		if err := t.handleMemberFailure(ctx, s, attempt, err); err != nil {
			return err
		}
	}
}

func (t *backupWriter) takeKeyspacesFrom(ctx context.Context, s *sourceMember) error {
	e := &exporter{backupWriter: t, client: metastorepb.NewKeyspacesClient(s.client.ActiveConnection()), hasLeader: s.status.Leader != 0}
	all, err := e.list(ctx)
	if err != nil || len(all) == 0 {
		return err
	}
	maxBytes := int64(tarOverheadBytes)
	for _, k := range all {
		// Snapshot pages are at least half full, and JSON escaping can enlarge the CA bundle.
		maxBytes += 2*k.SizeBytes + emptySnapshotBytes + tarOverheadBytes + 2*max(k.ClientCaBytes, int64(len(k.GetSettings().GetClientCa())))
	}
	receiving, stop := context.WithCancel(ctx)
	archive := newProducerPipe(func(w io.Writer) error { return e.writeTar(receiving, w, all) })
	o, err := t.upload(ctx, keyspacesFile, archive, maxBytes, stop)
	_ = archive.Close() // upload has consumed the pipe or failed
	if errors.Is(err, errNoKeyspaces) {
		return nil
	}
	if err != nil {
		return err
	}
	t.manifest.Keyspaces = Keyspaces{
		Count: e.exportedCount, ArchiveBytes: o.bytes, StoredBytes: o.storedBytes, ArchiveSHA256: o.sha256, StoredSHA256: o.storedSHA256,
	}
	return nil
}

// errNoKeyspaces aborts the upload of an empty tar file.
var errNoKeyspaces = errors.New("all keyspaces were deleted during the backup")

// emptySnapshotBytes is an upper bound for the snapshot size of an empty keyspace.
const emptySnapshotBytes = 1 << 20

// exporter streams a member's keyspaces into a tar file.
type exporter struct {
	*backupWriter
	client        metastorepb.KeyspacesClient
	hasLeader     bool
	exportedCount int // number of keyspaces written
}

// list returns the keyspaces that can be exported.
func (e *exporter) list(ctx context.Context) ([]*metastorepb.Keyspace, error) {
	// A member without a leader cannot serve a linearizable list, so accept its local view.
	r, err := e.client.List(ctx, &metastorepb.KeyspaceListRequest{Serializable: !e.hasLeader, OmitClientCa: true})
	if err != nil && !isKeyspaceAPIUnavailable(err) {
		return nil, err
	}
	return slices.DeleteFunc(r.GetKeyspaces(), func(k *metastorepb.Keyspace) bool {
		if k.Importing {
			e.opts.Logger.Warn("skipping a keyspace that is still being imported", "keyspace", k.Name)
		}
		return k.Importing
	}), nil
}

// writeTar exports the keyspaces and writes them to w as a tar file.
func (e *exporter) writeTar(ctx context.Context, w io.Writer, all []*metastorepb.Keyspace) error {
	archive := tar.NewWriter(w)
	for _, k := range all {
		var in *snapshotStream
		settings, err := e.settings(ctx, k)
		if err == nil {
			in, err = e.export(ctx, k.Name)
		}
		if status.Code(err) == codes.NotFound {
			e.opts.Logger.Info("skipping a keyspace that was deleted during the backup", "keyspace", k.Name)
			continue
		}
		if err != nil {
			return memberError{err}
		}
		if err := e.spoolIfNeeded(in, e.spoolPath(k.Name)); err != nil {
			return err
		}
		info := newKeyspaceEntry(k.Name, k.Id, settings)
		info.Revision, info.CompactRevision = max(in.Revision, 1), max(in.Compaction.Scheduled, 0)
		if err := errors.Join(info.writeTo(archive, in), in.close()); err != nil {
			return err
		}
		e.exportedCount++
	}
	if e.exportedCount == 0 {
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

func newKeyspaceEntry(name string, id uint32, s *metastorepb.KeyspaceSettings) keyspaceEntry {
	return keyspaceEntry{
		Name: name, ID: id, QuotaBytes: s.GetQuotaBytes(), RequestsPerSecond: s.GetRequestsPerSecond(),
		Watchers: s.GetWatchers(), ClientCA: string(s.GetClientCa()), HistorySeconds: s.GetHistorySeconds(),
	}
}

// export starts receiving a keyspace's snapshot. If the member has a leader, the snapshot includes all writes
// acknowledged before the call.
func (e *exporter) export(ctx context.Context, name string) (*snapshotStream, error) {
	stream, err := e.client.Export(ctx, &metastorepb.KeyspaceExportRequest{Name: name, Linearizable: e.hasLeader})
	if err != nil {
		return nil, err
	}
	return receiveSnapshot(stream.Header, func() ([]byte, uint64, error) {
		r, err := stream.Recv()
		return r.GetBlob(), r.GetRemainingBytes(), err
	}, e.spoolPath(name))
}

// spoolPath returns the local path at which a keyspace's snapshot is spooled.
func (e *exporter) spoolPath(name string) string { return filepath.Join(e.scratch.dir, name+".db") }

// isKeyspaceAPIUnavailable reports whether an error from List means that there are no other keyspaces to back
// up: the member runs etcd or an older version, or the endpoint is the address of a single keyspace.
func isKeyspaceAPIUnavailable(err error) bool {
	return status.Code(err) == codes.Unimplemented || isKeyspaceEndpointError(err)
}

// isKeyspaceEndpointError reports whether an error from List means that the endpoint is the address of a
// single keyspace.
func isKeyspaceEndpointError(err error) bool {
	s := status.Convert(err)
	return s.Code() == codes.PermissionDenied && strings.HasSuffix(s.Message(), "is for the default keyspace only")
}

// isKeyspaceEndpoint reports whether the member's endpoint is the address of a single keyspace. It returns an
// error if that cannot be determined.
func (s *sourceMember) isKeyspaceEndpoint(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	_, err := metastorepb.NewKeyspacesClient(s.client.ActiveConnection()).List(ctx, &metastorepb.KeyspaceListRequest{Serializable: true, OmitClientCa: true})
	switch {
	case isKeyspaceEndpointError(err):
		return true, nil
	case err == nil, status.Code(err) == codes.Unimplemented:
		return false, nil
	}
	return false, failure.Errorf(memberFailureReason(err), "%s has no leader, and checking whether it is the address of a keyspace failed: %w", s.endpoint, err)
}
