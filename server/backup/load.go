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
	Name  string
	From  destination.Location
	Codec Codec
	// IsEtcdSnapshot and ExpectedClusterID have the same meaning as in RestoreOptions.
	EtcdSnapshot bool
	ClusterID    string
	// Keyspace selects the keyspace in the backup. If it is empty, the backup's only keyspace is used, or
	// else the keyspace named by the first DNS label of the endpoint.
	Keyspace string
	// RecoveryTarget, if set, means that BackupName is a change archive, and selects the recovery point.
	Until pitr.Target
	// Members must point at the address of the keyspace to be replaced.
	Members Members
	// Scratch is the directory for temporary files. It defaults to the system's temporary directory.
	Scratch string
	Logger  *slog.Logger
}

// defaultKeyspace is the name of the keyspace that exists in every cluster.
const defaultKeyspace = changefeed.DefaultName

// LoadIntoKeyspace verifies a backup and then replaces the contents of a running keyspace with it. The
// keyspace is unchanged until the new contents are complete, so the call can be retried at any time.
func Load(ctx context.Context, o LoadOptions) (*Result, error) {
	err := errors.Join(checkClusterID(o.ClusterID), checkSourceName(o.Name), o.Members.validate(), checkTarget(o.Until, o.EtcdSnapshot))
	if err == nil && o.EtcdSnapshot && (o.ClusterID != "" || o.Keyspace != "") {
		err = failure.Errorf(failure.InvalidArgument, "--cluster-id and --keyspace cannot be used with --etcd-snapshot: a snapshot "+
			"file contains one keyspace and no cluster ID")
	}
	if err != nil {
		return nil, err
	}
	l := &loader{verifier: verifier{logger: o.Logger}, opts: o}
	if l.identities, err = o.Codec.identities(); err != nil {
		return nil, err
	}
	if l.from, err = o.From.Open(); err != nil {
		return nil, err
	}
	if l.selector, err = newMemberSelector(o.Members, o.Logger); err != nil {
		return nil, err
	}
	if l.scratch, err = newScratchDir(o.Scratch); err != nil {
		return nil, err
	}
	defer l.scratch.close(o.Logger)
	return l.load(ctx)
}

// keyspaceLoader holds the state of one call of LoadIntoKeyspace.
type loader struct {
	verifier
	opts     LoadOptions
	selector *memberSelector
	// point is the recovery point if the source is a change archive, and nil otherwise.
	point *pitr.Point
}

func (l *loader) load(ctx context.Context) (*Result, error) {
	if err := l.from.Check(ctx, false); err != nil {
		return nil, err
	}
	client, err := l.connect(ctx) // detect a wrong address or password before a long download
	if err != nil {
		return nil, err
	}
	_ = client.Close() // the client was only used to test the connection
	file, err := l.prepareSnapshot(ctx)
	if err != nil {
		return nil, err
	}
	l.logger.Info("backup verified; loading it into the keyspace", "backup", l.opts.Name, "endpoints", l.opts.Members.Endpoints)
	k, err := l.replace(ctx, file)
	if err != nil {
		return nil, err
	}
	return &Result{Manifest: l.manifest, Revision: k.Revision, Point: l.point}, nil
}

// prepareSnapshot verifies the whole backup against its manifest and returns the local path of the snapshot
// to load.
func (l *loader) prepareSnapshot(ctx context.Context) (string, error) {
	if l.opts.EtcdSnapshot {
		file, _, err := l.fetchRawSnapshot(ctx, l.opts.Name)
		if err == nil {
			file, err = decompress(ctx, file, func() (string, error) { return l.scratch.dir, nil })
		}
		if err == nil {
			_, err = inspectSnapshot(file, etcdsnap.HashIfPresent)
			err = replaceTempPath(failure.SnapshotFile(err), file, l.from, l.opts.Name)
		}
		return file, err
	}
	if l.opts.Until.IsSet() {
		return l.snapshotFromArchive(ctx)
	}
	var err error
	if l.manifest, err = findManifest(ctx, l.from, l.opts.Name, l.opts.ClusterID); err != nil {
		return "", explainIfArchive(ctx, l.from, l.opts.Name, err)
	}
	if err := checkIdentities(l.manifest, l.identities); err != nil {
		return "", err
	}
	name := l.sourceKeyspace()
	if name != defaultKeyspace {
		if err := readObject(ctx, l.from, l.manifest, l.manifest.snapshotObject(), l.identities, io.Discard); err != nil {
			return "", err
		}
		return l.extractKeyspace(ctx, name)
	}
	file := filepath.Join(l.scratch.dir, snapshotFile)
	if err := checkFreeSpace(l.scratch.dir, l.manifest.SnapshotBytes); err != nil {
		return "", err
	}
	if err := extractSnapshot(ctx, l.from, l.manifest, l.identities, file); err != nil {
		return "", err
	}
	if l.manifest.Keyspaces.Count > 0 {
		if err := readObject(ctx, l.from, l.manifest, l.manifest.keyspacesObject(), l.identities, io.Discard); err != nil {
			return "", err
		}
	}
	return file, checkContents(l.manifest, file)
}

// snapshotFromArchive is the equivalent of prepareSnapshot for a change archive.
func (l *loader) snapshotFromArchive(ctx context.Context) (string, error) {
	g := pitr.NewQuery(l.opts.Until, cmp.Or(l.opts.Keyspace, l.endpointKeyspace()), true)
	if l.opts.Keyspace == "" {
		g = g.PreferOwnKeyspace()
	}
	file := filepath.Join(l.scratch.dir, snapshotFile)
	done, _, err := extractPoint(ctx, pitr.Archive{Store: l.from, Name: l.opts.Name, Identities: l.identities}, g, l.opts.ClusterID, file, "", l.logger)
	if err != nil {
		return "", err
	}
	l.manifest, l.point = done.Manifest, done.Point
	return file, nil
}

// sourceKeyspace returns the name of the keyspace to read from the backup.
func (l *loader) sourceKeyspace() string {
	if l.opts.Keyspace != "" {
		return l.opts.Keyspace
	}
	if l.manifest.Keyspaces.Count == 0 {
		return defaultKeyspace
	}
	return l.endpointKeyspace()
}

// endpointKeyspace returns the first DNS label of the endpoint, which is the keyspace name in a keyspace's
// address.
func (l *loader) endpointKeyspace() string {
	u, err := url.Parse(l.opts.Members.Endpoints[0])
	if err != nil {
		return "" // unreachable: ClusterConnection.validate rejects such a URL
	}
	name, _, _ := strings.Cut(u.Hostname(), ".")
	return name
}

// extractKeyspace extracts one non-default keyspace and returns the path of its snapshot.
func (l *loader) extractKeyspace(ctx context.Context, name string) (string, error) {
	all, err := extractSelectedKeyspaces(ctx, l.from, l.manifest, l.identities, filepath.Join(l.scratch.dir, "keyspaces"), func(k string) bool { return k == name })
	if err != nil {
		return "", err
	}
	names := []string{defaultKeyspace}
	for _, k := range all {
		if k.file != "" {
			_, err := inspectSnapshot(k.file, etcdsnap.HashVerified)
			return k.file, failure.SnapshotFile(err)
		}
		names = append(names, k.Name)
	}
	if len(names) > maxListedKeyspaces {
		names = append(slices.Clip(names[:maxListedKeyspaces]), fmt.Sprintf("and %d more", len(names)-maxListedKeyspaces))
	}
	return "", failure.Errorf(failure.NotFound, "backup %q has no keyspace %q; use --keyspace to select one of: %s", l.opts.Name, name, strings.Join(names, ", "))
}

// maxListedKeyspaces limits the number of keyspace names in an error message.
const maxListedKeyspaces = 10

// extendedConnectTimeout is the connection timeout for the second attempt. The DNS name of a new keyspace may
// not resolve yet, and a failed restore has to be recreated manually.
const extendedConnectTimeout = 30 * time.Second

// connect returns a client for one of the members. If none responds in time, it retries once with a longer
// timeout.
func (l *loader) connect(ctx context.Context) (*clientv3.Client, error) {
	client, err := l.connectOnce(ctx)
	if failure.ReasonOf(err) != failure.Unreachable || ctx.Err() != nil || l.selector.timeout == extendedConnectTimeout {
		return client, err
	}
	l.logger.Warn("no member responded; retrying with a longer timeout", "time", extendedConnectTimeout, "error", err)
	l.selector.timeout = extendedConnectTimeout
	return l.connectOnce(ctx)
}

// connectOnce returns a client for the first member that responds.
func (l *loader) connectOnce(ctx context.Context) (*clientv3.Client, error) {
	var errs []error
	for _, e := range l.opts.Members.Endpoints {
		client, err := l.selector.login(ctx, e)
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

// replace replaces the keyspace's contents with a snapshot file.
func (l *loader) replace(ctx context.Context, file string) (*metastorepb.Keyspace, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, failure.SnapshotFile(err)
	}
	defer func() { _ = f.Close() }() // read-only
	info, err := f.Stat()
	if err != nil {
		return nil, failure.SnapshotFile(err)
	}
	client, err := l.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = client.Close() }() // the upload has finished or failed
	done, err := l.upload(ctx, metastorepb.NewKeyspacesClient(client.ActiveConnection()), f, !etcdsnap.HasHash(info.Size()))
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

// upload sends the file, and retries for as long as other imports occupy the space that it needs.
func (l *loader) upload(ctx context.Context, s metastorepb.KeyspacesClient, f io.ReadSeeker, skipHashCheck bool) (*metastorepb.KeyspaceImportResponse, error) {
	for {
		done, err := Upload(ctx, s, f, &metastorepb.KeyspaceImportRequest{Restore: true, SkipHashCheck: skipHashCheck})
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

// Upload streams a snapshot file to the Import RPC, which imports or restores a keyspace. first is the first
// request of the stream and carries the options.
func Upload(ctx context.Context, s metastorepb.KeyspacesClient, file io.Reader, first *metastorepb.KeyspaceImportRequest) (*metastorepb.KeyspaceImportResponse, error) {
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
