package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/backup/pitr"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/changefeed"
	"metastore.io/metastore/server/store/etcdsnap"
)

// LoadOptions specifies a backup and the running keyspace to load it into.
type LoadOptions struct {
	BackupName string
	Source     destination.Location
	Codec      CodecOptions
	// IsEtcdSnapshot means that BackupName is a raw snapshot file from etcd or MetaStore, without a manifest.
	IsEtcdSnapshot bool
	// ExpectedClusterID, if not empty, is the hexadecimal ID of the cluster that the backup must belong to.
	ExpectedClusterID string
	// SourceKeyspace is the keyspace to read from the backup. If it is empty and the backup is of a whole
	// MetaStore cluster, the first DNS label of the endpoint is used as the keyspace name.
	SourceKeyspace string
	// RecoveryTarget, if set, means that BackupName is a change archive, and selects the recovery point.
	RecoveryTarget pitr.RecoveryTarget
	// Connection must use endpoints that route to the keyspace whose contents are replaced.
	Connection ClusterConnection
	// ScratchDir is the directory for temporary files. It defaults to the system's temporary directory.
	ScratchDir string
	Logger     *slog.Logger
}

// defaultKeyspaceName is the name of the keyspace that exists in every cluster.
const defaultKeyspaceName = changefeed.DefaultKeyspaceName

// LoadIntoKeyspace verifies a backup and then replaces the contents of a running keyspace with it. The
// keyspace is unchanged until the new contents are complete, so the call can be retried at any time.
func LoadIntoKeyspace(ctx context.Context, o LoadOptions) (*RestoreResult, error) {
	err := errors.Join(validateClusterID(o.ExpectedClusterID), validateSourceName(o.BackupName),
		o.Connection.validate(), validateRecoveryTarget(o.RecoveryTarget, o.IsEtcdSnapshot))
	selectsSource := o.ExpectedClusterID != "" || o.SourceKeyspace != ""
	if err == nil && o.IsEtcdSnapshot && selectsSource {
		err = failure.Errorf(failure.InvalidArgument, "--cluster-id and --keyspace cannot be used with --etcd-snapshot: a snapshot "+
			"file contains one keyspace and no cluster ID")
	}
	if err != nil {
		return nil, err
	}
	l := &keyspaceLoader{backupVerifier: backupVerifier{logger: o.Logger}, opts: o}
	if l.ageIdentities, err = o.Codec.loadAgeIdentities(); err != nil {
		return nil, err
	}
	if l.sourceStore, err = o.Source.Open(); err != nil {
		return nil, err
	}
	if l.selector, err = newMemberSelector(o.Connection, o.Logger); err != nil {
		return nil, err
	}
	if l.scratch, err = newScratchDir(o.ScratchDir); err != nil {
		return nil, err
	}
	defer l.scratch.remove(o.Logger)
	return l.load(ctx)
}

// keyspaceLoader holds the state of one call of LoadIntoKeyspace.
type keyspaceLoader struct {
	backupVerifier
	opts     LoadOptions
	selector *memberSelector
	// recoveryPoint is the recovery point if the source is a change archive, and nil otherwise.
	recoveryPoint *pitr.RecoveryPoint
}

func (l *keyspaceLoader) load(ctx context.Context) (*RestoreResult, error) {
	if err := l.sourceStore.CheckAccess(ctx, false); err != nil {
		return nil, err
	}
	client, err := l.connect(ctx) // connect first, to detect a wrong address or password before a long download
	if err != nil {
		return nil, err
	}
	_ = client.Close() // the client was only used to test the connection
	file, err := l.prepareSnapshot(ctx)
	if err != nil {
		return nil, err
	}
	l.logger.Info("backup verified; loading it into the keyspace", "backup", l.opts.BackupName, "endpoints", l.opts.Connection.Endpoints)
	k, err := l.replaceKeyspaceContents(ctx, file)
	if err != nil {
		return nil, err
	}
	return &RestoreResult{Manifest: l.manifest, Revision: k.Revision, RecoveryPoint: l.recoveryPoint}, nil
}

// prepareSnapshot verifies the whole backup against its manifest and returns the local path of the snapshot
// to load.
func (l *keyspaceLoader) prepareSnapshot(ctx context.Context) (string, error) {
	if l.opts.IsEtcdSnapshot {
		file, _, err := l.fetchRawSnapshot(ctx, l.opts.BackupName)
		if err == nil {
			file, err = decompressSnapshotFile(ctx, file, func() (string, error) { return l.scratch.path, nil })
		}
		if err == nil {
			_, err = inspectSnapshot(file, etcdsnap.HashIfPresent)
			err = replaceTempPathInError(failure.WrapSnapshotFileError(err), file, l.sourceStore, l.opts.BackupName)
		}
		return file, err
	}
	if l.opts.RecoveryTarget.IsSet() {
		return l.snapshotFromArchive(ctx)
	}
	var err error
	if l.manifest, err = findManifest(ctx, l.sourceStore, l.opts.BackupName, l.opts.ExpectedClusterID); err != nil {
		return "", addChangeArchiveHint(ctx, l.sourceStore, l.opts.BackupName, err)
	}
	if err := requireAgeIdentity(l.manifest, l.ageIdentities); err != nil {
		return "", err
	}
	name := l.sourceKeyspaceName()
	if name != defaultKeyspaceName {
		if err := readObject(ctx, l.sourceStore, l.manifest, l.manifest.snapshotObject(), l.ageIdentities, io.Discard); err != nil {
			return "", err
		}
		return l.extractKeyspace(ctx, name)
	}
	file := filepath.Join(l.scratch.path, snapshotFile)
	if err := checkFreeSpace(l.scratch.path, l.manifest.SnapshotBytes); err != nil {
		return "", err
	}
	if err := extractSnapshot(ctx, l.sourceStore, l.manifest, l.ageIdentities, file); err != nil {
		return "", err
	}
	if l.manifest.KeyspacesTar.KeyspaceCount > 0 {
		if err := readObject(ctx, l.sourceStore, l.manifest, l.manifest.keyspacesObject(), l.ageIdentities, io.Discard); err != nil {
			return "", err
		}
	}
	return file, checkSnapshotMatchesManifest(l.manifest, file)
}

// snapshotFromArchive replays a change archive up to the recovery target, writes the keyspace to a snapshot
// file, and returns the file's path.
func (l *keyspaceLoader) snapshotFromArchive(ctx context.Context) (string, error) {
	g := pitr.NewRecoveryQuery(l.opts.RecoveryTarget, cmp.Or(l.opts.SourceKeyspace, l.keyspaceNameFromEndpoint()), true)
	if l.opts.SourceKeyspace == "" {
		g = g.WithSingleKeyspaceAutoSelect()
	}
	file := filepath.Join(l.scratch.path, snapshotFile)
	done, _, err := extractRecoveryPoint(ctx, pitr.Archive{
		Store: l.sourceStore, Name: l.opts.BackupName, AgeIdentities: l.ageIdentities,
	}, g, l.opts.ExpectedClusterID, file, "", l.logger)
	if err != nil {
		return "", err
	}
	l.manifest = done.Manifest
	l.recoveryPoint = done.RecoveryPoint
	return file, nil
}

// sourceKeyspaceName returns the name of the keyspace to read from the backup.
func (l *keyspaceLoader) sourceKeyspaceName() string {
	if l.opts.SourceKeyspace != "" {
		return l.opts.SourceKeyspace
	}
	if l.manifest.hasSingleKeyspace() {
		return defaultKeyspaceName
	}
	return l.keyspaceNameFromEndpoint()
}

// keyspaceNameFromEndpoint returns the first DNS label of the endpoint. Clients reach a keyspace at
// NAME.DOMAIN, so that label is the keyspace's name.
func (l *keyspaceLoader) keyspaceNameFromEndpoint() string {
	u, err := url.Parse(l.opts.Connection.Endpoints[0])
	if err != nil {
		return "" // unreachable: ClusterConnection.validate rejects such a URL
	}
	name, _, _ := strings.Cut(u.Hostname(), ".")
	return name
}

// extractKeyspace extracts one non-default keyspace and returns the path of its snapshot.
func (l *keyspaceLoader) extractKeyspace(ctx context.Context, name string) (string, error) {
	all, err := extractSelectedKeyspaces(ctx, l.sourceStore, l.manifest, l.ageIdentities,
		filepath.Join(l.scratch.path, "keyspaces"), func(k string) bool { return k == name })
	if err != nil {
		return "", err
	}
	names := []string{defaultKeyspaceName}
	for _, k := range all {
		if k.snapshotPath != "" {
			_, err := inspectSnapshot(k.snapshotPath, etcdsnap.HashVerifiedByCaller)
			return k.snapshotPath, failure.WrapSnapshotFileError(err)
		}
		names = append(names, k.Name)
	}
	if len(names) > maxKeyspaceNamesInError {
		names = append(slices.Clip(names[:maxKeyspaceNamesInError]), fmt.Sprintf("and %d more", len(names)-maxKeyspaceNamesInError))
	}
	return "", failure.Errorf(failure.NotFound, "backup %q has no keyspace %q; use --keyspace to select one of: %s",
		l.opts.BackupName, name, strings.Join(names, ", "))
}

// maxKeyspaceNamesInError limits the number of keyspace names in an error message.
const maxKeyspaceNamesInError = 10

// extendedConnectTimeout is the timeout for the second attempt to connect to the keyspace. It is long because
// the DNS name of a new keyspace may take time to resolve, and a failed restore is not retried automatically.
const extendedConnectTimeout = 30 * time.Second

// connect returns a client for one of the members. If none responds in time, it retries once with a longer
// timeout.
func (l *keyspaceLoader) connect(ctx context.Context) (*clientv3.Client, error) {
	client, err := l.connectOnce(ctx)
	if failure.ReasonOf(err) != failure.Unreachable || ctx.Err() != nil || l.selector.memberTimeout == extendedConnectTimeout {
		return client, err
	}
	l.logger.Warn("no member responded; retrying with a longer timeout", "time", extendedConnectTimeout, "error", err)
	l.selector.memberTimeout = extendedConnectTimeout
	return l.connectOnce(ctx)
}

// connectOnce returns a client for the first member that responds.
func (l *keyspaceLoader) connectOnce(ctx context.Context) (*clientv3.Client, error) {
	var errs []error
	for _, e := range l.opts.Connection.Endpoints {
		client, err := l.selector.connectAndLogIn(ctx, e)
		if err == nil {
			if _, err = l.selector.requestStatus(ctx, client); err == nil {
				return client, nil
			}
			err = errors.Join(err, client.Close())
		}
		errs = append(errs, fmt.Errorf("%s: %w", e, err))
	}
	return nil, failure.Errorf(memberFailureReason(errs...), "no member is reachable: %w", errors.Join(errs...))
}

// replaceKeyspaceContents replaces the keyspace's contents with a snapshot file.
func (l *keyspaceLoader) replaceKeyspaceContents(ctx context.Context, file string) (*metastorepb.Keyspace, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, failure.WrapSnapshotFileError(err)
	}
	defer func() { _ = f.Close() }() // a close error is harmless after only reading
	info, err := f.Stat()
	if err != nil {
		return nil, failure.WrapSnapshotFileError(err)
	}
	client, err := l.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = client.Close() }() // the upload is over, so a close error does not matter
	done, err := l.uploadSnapshotWithRetry(ctx, metastorepb.NewKeyspacesClient(client.ActiveConnection()), f,
		!etcdsnap.SizeImpliesHashTrailer(info.Size()))
	if err != nil {
		return nil, failure.Errorf(importFailureReason(err), "replace the contents of the keyspace: %w", err)
	}
	if done.Leaseless > 0 {
		l.logger.Warn("some keys were loaded without their lease, which the backup does not contain", "keys", done.Leaseless)
	}
	return done.Keyspace, nil
}

// noSpaceRetryDelay is the delay between two uploads while the members lack the space to receive the file.
const noSpaceRetryDelay = 10 * time.Second

// uploadSnapshotWithRetry uploads the snapshot file to the keyspace. It keeps retrying while the members lack
// the space for the file because other imports are in progress.
func (l *keyspaceLoader) uploadSnapshotWithRetry(
	ctx context.Context, s metastorepb.KeyspacesClient, f io.ReadSeeker, skipHashCheck bool,
) (*metastorepb.KeyspaceImportResponse, error) {
	for {
		done, err := UploadSnapshot(ctx, s, f, &metastorepb.KeyspaceImportRequest{Restore: true, SkipHashCheck: skipHashCheck})
		if status.Code(err) != codes.Unavailable || status.Convert(err).Message() != metastorepb.NoRoomNow {
			return done, err
		}
		l.logger.Warn("the members currently lack the space to receive the backup; will retry", "after", noSpaceRetryDelay)
		select {
		case <-ctx.Done():
			return nil, err
		case <-time.After(noSpaceRetryDelay):
		}
		if _, err := f.Seek(0, io.SeekStart); err != nil {
			return nil, err
		}
	}
}

func importFailureReason(err error) failure.Reason {
	switch status.Code(err) {
	case codes.ResourceExhausted:
		return failure.NoSpace
	case codes.Unavailable, codes.DeadlineExceeded:
		return failure.Unreachable
	case codes.PermissionDenied, codes.Unauthenticated:
		return failure.AccessDenied
	case codes.InvalidArgument:
		return failure.InvalidArgument
	case codes.NotFound:
		return failure.NotFound
	}
	return failure.Failed
}

// uploadChunkBytes is the amount of file data in each import request.
const uploadChunkBytes = 64 << 10

// UploadSnapshot streams a snapshot file to the Import RPC, which imports or restores a keyspace. The
// argument first carries the import options, and is sent as the stream's first request.
func UploadSnapshot(
	ctx context.Context, s metastorepb.KeyspacesClient, file io.Reader, first *metastorepb.KeyspaceImportRequest,
) (*metastorepb.KeyspaceImportResponse, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // abort the stream on error, so that a partial file is not accepted as complete
	stream, err := s.Import(ctx)
	if err != nil {
		return nil, err
	}
	for r := first; ; r = new(metastorepb.KeyspaceImportRequest) {
		b := make([]byte, uploadChunkBytes)
		n, err := io.ReadFull(file, b)
		ended := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
		if err != nil && !ended {
			return nil, err
		}
		r.Blob = b[:n]
		if err := stream.Send(r); err != nil || ended {
			break // if Send failed, CloseAndRecv returns the cause
		}
	}
	return stream.CloseAndRecv()
}
