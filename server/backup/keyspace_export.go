package backup

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/rpc/metastorepb"
)

// backUpKeyspaces uploads all non-default keyspaces, if there are any. If the member fails, it starts over with
// another member.
func (t *backupWriter) backUpKeyspaces(ctx context.Context) error {
	for attempt := 1; ; attempt++ {
		s, err := t.selector.selectForSnapshot(ctx)
		if err != nil {
			return err
		}
		if err = t.checkMemberClusterID(s); err == nil {
			err = t.backUpKeyspacesFrom(ctx, s)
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

func (t *backupWriter) backUpKeyspacesFrom(ctx context.Context, s *sourceMember) error {
	e := &keyspaceExporter{
		backupWriter: t, client: metastorepb.NewKeyspacesClient(s.client.ActiveConnection()),
		memberHasLeader: s.status.Leader != 0, hasKeyspaces: metastorepb.HasKeyspaces(s.status),
	}
	all, err := e.listKeyspaces(ctx)
	if err != nil || len(all) == 0 {
		return err
	}
	maxBytes := int64(tarOverheadBytes)
	for _, k := range all {
		// Double both sizes to get an upper bound: the snapshot's bbolt pages may be only half full, and JSON
		// escaping can enlarge the CA bundle.
		maxBytes += 2*k.SizeBytes + maxEmptySnapshotBytes + tarOverheadBytes +
			2*max(k.ClientCaBytes, int64(len(k.GetSettings().GetClientCa())))
	}
	receiving, stop := context.WithCancel(ctx)
	archive := newProducerPipe(func(w io.Writer) error { return e.writeTar(receiving, w, all) })
	plain := newDigestReader(archive)
	storedBytes, storedSHA256, err := t.uploadObject(ctx, keyspacesFile, plain, maxBytes, stop)
	_ = archive.Close() // uploadObject has already read the pipe to the end or failed
	if errors.Is(err, errAllKeyspacesDeleted) {
		return nil
	}
	if err != nil {
		return err
	}
	t.manifest.KeyspacesTar = KeyspacesTarInfo{
		KeyspaceCount: e.exportedCount, TarBytes: plain.bytesRead, StoredBytes: storedBytes,
		TarSHA256: plain.sha256Hex(), StoredSHA256: storedSHA256,
	}
	return nil
}

// errAllKeyspacesDeleted aborts the upload of the keyspaces' tar file when no keyspace is left to put into
// it.
var errAllKeyspacesDeleted = errors.New("all keyspaces were deleted during the backup")

// maxEmptySnapshotBytes is an upper bound for the snapshot size of an empty keyspace.
const maxEmptySnapshotBytes = 1 << 20

// keyspaceExporter streams a member's keyspaces into a tar file.
type keyspaceExporter struct {
	*backupWriter
	client          metastorepb.KeyspacesClient
	memberHasLeader bool
	hasKeyspaces    bool // according to the member's Status response
	exportedCount   int  // number of keyspaces written to the tar file so far
}

// listKeyspaces returns the keyspaces that can be exported.
func (e *keyspaceExporter) listKeyspaces(ctx context.Context) ([]*metastorepb.Keyspace, error) {
	// A member without a leader cannot serve a linearizable list, so accept its local view.
	r, err := e.client.List(ctx, &metastorepb.KeyspaceListRequest{Serializable: !e.memberHasLeader, OmitClientCa: true})
	switch unimplemented := status.Code(err) == codes.Unimplemented; {
	case unimplemented && e.hasKeyspaces:
		return nil, failure.Errorf(failure.InvalidArgument, "the endpoint is a proxy that serves only the default "+
			"keyspace, but the cluster has other keyspaces; set --endpoints to the client URLs of the members")
	case unimplemented, isKeyspaceEndpointError(err):
		return nil, nil // the endpoint serves etcd, a cluster without keyspaces, or a single keyspace
	case err != nil:
		return nil, err
	}
	for _, k := range r.GetKeyspaces() {
		// Unlike an import, a reloading replica has had clients and data. A backup without it would pass for
		// complete, and could displace the last one that has it.
		if k.Reloading {
			return nil, fmt.Errorf("keyspace %s is a replica that is loading a snapshot; retry later, or, "+
				"if its source is gone, delete the keyspace and restore it from an earlier backup", k.Name)
		}
	}
	return slices.DeleteFunc(r.GetKeyspaces(), func(k *metastorepb.Keyspace) bool {
		if k.Importing {
			e.opts.Logger.Warn("skipping a keyspace that is still being imported, or is a replica that has not loaded yet",
				"keyspace", k.Name)
		}
		return k.Importing
	}), nil
}

// writeTar exports the keyspaces and writes them to w as a tar file.
func (e *keyspaceExporter) writeTar(ctx context.Context, w io.Writer, all []*metastorepb.Keyspace) error {
	archive := tar.NewWriter(w)
	for _, k := range all {
		var in *snapshotStream
		settings, err := e.fetchSettings(ctx, k)
		if err == nil {
			in, err = e.openSnapshotStream(ctx, k.Name)
		}
		if status.Code(err) == codes.NotFound {
			e.opts.Logger.Info("skipping a keyspace that was deleted during the backup", "keyspace", k.Name)
			continue
		}
		if err != nil {
			return sourceMemberError{err}
		}
		if err := e.spoolIfNeeded(in, e.spoolFilePath(k.Name)); err != nil {
			return err
		}
		info := newKeyspaceTarEntry(k.Name, k.Id, settings)
		info.Revision = max(in.Revision, 1)
		info.CompactRevision = max(in.Compaction.ScheduledRev, 0)
		if err := errors.Join(info.writeToTar(archive, in), in.close()); err != nil {
			return err
		}
		e.exportedCount++
	}
	if e.exportedCount == 0 {
		return errAllKeyspacesDeleted
	}
	return archive.Close()
}

// fetchSettings returns the settings of a keyspace, including its CA bundle, which the List response omits.
func (e *keyspaceExporter) fetchSettings(ctx context.Context, k *metastorepb.Keyspace) (*metastorepb.KeyspaceSettings, error) {
	if k.ClientCaBytes == 0 { // the keyspace has no CA bundle, or an older member already included the bundle in the List response
		return k.Settings, nil
	}
	r, err := e.client.Get(ctx, &metastorepb.KeyspaceGetRequest{Name: k.Name, Serializable: !e.memberHasLeader})
	return r.GetKeyspace().GetSettings(), err
}

func newKeyspaceTarEntry(name string, id uint32, s *metastorepb.KeyspaceSettings) keyspaceTarEntry {
	return keyspaceTarEntry{
		Name: name, ID: id, QuotaBytes: s.GetQuotaBytes(), MaxRequestsPerSecond: s.GetRequestsPerSecond(),
		MaxWatchers: s.GetWatchers(), ClientCA: string(s.GetClientCa()), HistoryRetentionSeconds: s.GetHistorySeconds(),
		QuotaProtection: s.GetQuotaProtection(),
	}
}

// openSnapshotStream starts receiving a keyspace's snapshot. If the member has a leader, the snapshot includes
// all writes acknowledged before the call.
func (e *keyspaceExporter) openSnapshotStream(ctx context.Context, name string) (*snapshotStream, error) {
	stream, err := e.client.Export(ctx, &metastorepb.KeyspaceExportRequest{Name: name, Linearizable: e.memberHasLeader})
	if err != nil {
		return nil, err
	}
	return receiveSnapshot(stream.Header, func() ([]byte, uint64, error) {
		r, err := stream.Recv()
		return r.GetBlob(), r.GetRemainingBytes(), err
	}, e.spoolFilePath(name))
}

// spoolFilePath returns the path of the temporary local copy of a keyspace's snapshot.
func (e *keyspaceExporter) spoolFilePath(name string) string {
	return filepath.Join(e.scratch.path, name+".db")
}

// isKeyspaceEndpointError reports whether an error from the keyspace List RPC means that the endpoint routes
// to a single non-default keyspace, whose clients may not list keyspaces.
func isKeyspaceEndpointError(err error) bool {
	s := status.Convert(err)
	return s.Code() == codes.PermissionDenied && strings.HasSuffix(s.Message(), "is for the default keyspace only")
}

// isKeyspaceEndpoint reports whether the member's endpoint routes to a single non-default keyspace. It
// returns an error if that cannot be determined.
func (s *sourceMember) isKeyspaceEndpoint(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, memberStatusTimeout)
	defer cancel()
	_, err := metastorepb.NewKeyspacesClient(s.client.ActiveConnection()).
		List(ctx, &metastorepb.KeyspaceListRequest{Serializable: true, OmitClientCa: true})
	switch {
	case isKeyspaceEndpointError(err):
		return true, nil
	case err == nil, status.Code(err) == codes.Unimplemented:
		return false, nil
	}
	return false, failure.Errorf(memberFailureReason(err),
		"%s has no leader, and checking whether it is the address of a keyspace failed: %w", s.endpoint, err)
}
