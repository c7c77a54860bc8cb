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

// LoadOptions name a backup, and the keyspace whose contents it replaces.
type LoadOptions struct {
	Name  string
	From  destination.Location
	Codec Codec
	// EtcdSnapshot and ClusterID are as for a restore.
	EtcdSnapshot bool
	ClusterID    string
	// Keyspace is the keyspace of the backup that is loaded. If it is empty, the backup has a single
	// one, or one with the name that the members' address begins with.
	Keyspace string
	// Until, if it is set, says that Name has changes, and chooses a moment of them.
	Until pitr.Target
	// Members are reached at the address of the keyspace that is replaced.
	Members Members
	// Scratch is a folder for temporary files; if it is empty, the system's is used.
	Scratch string
	Logger  *slog.Logger
}

// defaultKeyspace is the name of the keyspace that every cluster has.
const defaultKeyspace = changefeed.DefaultName

// Load verifies a backup, and then replaces the contents of a running keyspace. It can be repeated at
// any time. The keyspace is as it was until all new contents are there.
func Load(ctx context.Context, o LoadOptions) (*Restored, error) {
	err := errors.Join(checkClusterID(o.ClusterID), checkSourceName(o.Name), o.Members.validate(), checkUntil(o.Until, o.EtcdSnapshot))
	if err == nil && o.EtcdSnapshot && (o.ClusterID != "" || o.Keyspace != "") {
		err = failure.Errorf(failure.InvalidArgument, "--cluster-id and --keyspace do not go with --etcd-snapshot: a bare snapshot has one keyspace, and does not say of which cluster it is")
	}
	if err != nil {
		return nil, err
	}
	l := &loader{verifier: verifier{logger: o.Logger}, o: o}
	if l.keys, err = o.Codec.identities(); err != nil {
		return nil, err
	}
	if l.from, err = o.From.Open(); err != nil {
		return nil, err
	}
	if l.members, err = newCluster(o.Members, o.Logger); err != nil {
		return nil, err
	}
	if l.scratch, err = newScratch(o.Scratch); err != nil {
		return nil, err
	}
	defer l.scratch.close(o.Logger)
	return l.load(ctx)
}

// loader loads one backup.
type loader struct {
	verifier
	o       LoadOptions
	members *cluster
	// moment is nil for a backup.
	moment *pitr.Point
}

func (l *loader) load(ctx context.Context) (*Restored, error) {
	if err := l.from.Check(ctx, false); err != nil {
		return nil, err
	}
	client, err := l.connect(ctx) // a wrong address or password shows before a long download
	if err != nil {
		return nil, err
	}
	_ = client.Close() // it has sent nothing
	file, err := l.file(ctx)
	if err != nil {
		return nil, err
	}
	l.logger.Info("the backup is whole; the keyspace gets its contents", "backup", l.o.Name, "endpoints", l.o.Members.Endpoints)
	k, err := l.replace(ctx, file)
	if err != nil {
		return nil, err
	}
	return &Restored{Manifest: l.m, Revision: k.Revision, Until: l.moment}, nil
}

// file returns the path of the snapshot to load, after the whole backup was read and compared with its
// manifest.
func (l *loader) file(ctx context.Context) (string, error) {
	if l.o.EtcdSnapshot {
		file, _, err := l.bareFile(ctx, l.o.Name)
		if err == nil {
			file, err = decompress(ctx, file, func() (string, error) { return l.scratch.dir, nil })
		}
		if err == nil {
			_, err = inspect(file, etcdsnap.HashIfPresent)
			err = nameSource(failure.SnapshotFile(err), file, l.from, l.o.Name)
		}
		return file, err
	}
	if l.o.Until.IsSet() {
		return l.fileOfMoment(ctx)
	}
	var err error
	if l.m, err = find(ctx, l.from, l.o.Name, l.o.ClusterID); err != nil {
		return "", hintAtChanges(ctx, l.from, l.o.Name, err)
	}
	if err := checkKeys(l.m, l.keys); err != nil {
		return "", err
	}
	name := l.keyspace()
	if name != defaultKeyspace {
		if err := unpack(ctx, l.from, l.m, l.m.snapshot(), l.keys, io.Discard); err != nil {
			return "", err
		}
		return l.other(ctx, name)
	}
	file := filepath.Join(l.scratch.dir, snapshotFile)
	if err := checkFree(l.scratch.dir, l.m.SnapshotBytes); err != nil {
		return "", err
	}
	if err := unpackTo(ctx, l.from, l.m, l.keys, file); err != nil {
		return "", err
	}
	if l.m.Keyspaces.Count > 0 {
		if err := unpack(ctx, l.from, l.m, l.m.keyspaces(), l.keys, io.Discard); err != nil {
			return "", err
		}
	}
	return file, checkContents(l.m, file)
}

// fileOfMoment is file for stored changes.
func (l *loader) fileOfMoment(ctx context.Context) (string, error) {
	g := pitr.NewQuery(l.o.Until, cmp.Or(l.o.Keyspace, l.address()), true)
	if l.o.Keyspace == "" {
		g = g.PreferOwnKeyspace()
	}
	file := filepath.Join(l.scratch.dir, snapshotFile)
	done, _, err := unpackPoint(ctx, pitr.Archive{Store: l.from, Name: l.o.Name, Identities: l.keys}, g, l.o.ClusterID, file, "", l.logger)
	if err != nil {
		return "", err
	}
	l.m, l.moment = done.Manifest, done.Until
	return file, nil
}

// keyspace is the name of the keyspace in the backup.
func (l *loader) keyspace() string {
	if l.o.Keyspace != "" {
		return l.o.Keyspace
	}
	if l.m.Keyspaces.Count == 0 {
		return defaultKeyspace
	}
	return l.address()
}

// address is the name that the address of the members begins with.
func (l *loader) address() string {
	u, err := url.Parse(l.o.Members.Endpoints[0])
	if err != nil {
		return "" // validate has refused it
	}
	name, _, _ := strings.Cut(u.Hostname(), ".")
	return name
}

// other unpacks one of the keyspaces beside the default one.
func (l *loader) other(ctx context.Context, name string) (string, error) {
	all, err := unpackSome(ctx, l.from, l.m, l.keys, filepath.Join(l.scratch.dir, "keyspaces"), func(k string) bool { return k == name })
	if err != nil {
		return "", err
	}
	names := []string{defaultKeyspace}
	for _, k := range all {
		if k.file != "" {
			_, err := inspect(k.file, etcdsnap.HashVerified)
			return k.file, failure.SnapshotFile(err)
		}
		names = append(names, k.Name)
	}
	if len(names) > maxNamed {
		names = append(slices.Clip(names[:maxNamed]), fmt.Sprintf("and %d more", len(names)-maxNamed))
	}
	return "", failure.Errorf(failure.NotFound, "backup %q has no keyspace %q; choose another one with --keyspace: %s", l.o.Name, name, strings.Join(names, ", "))
}

// maxNamed is how many keyspaces an error names.
const maxNamed = 10

// loadPatience is how long members may take at the second try. The name of a new keyspace may not resolve yet, and
// a restore that fails has to be made again by hand.
const loadPatience = 30 * time.Second

// connect returns a client of a member. If none answers soon, it asks them again.
func (l *loader) connect(ctx context.Context) (*clientv3.Client, error) {
	client, err := l.connectOnce(ctx)
	if failure.ReasonOf(err) != failure.Unreachable || ctx.Err() != nil || l.members.patience == loadPatience {
		return client, err
	}
	l.logger.Warn("the members get more time", "time", loadPatience, "error", err)
	l.members.patience = loadPatience
	return l.connectOnce(ctx)
}

// connectOnce returns a client of the first member that answers.
func (l *loader) connectOnce(ctx context.Context) (*clientv3.Client, error) {
	var errs []error
	for _, e := range l.o.Members.Endpoints {
		client, err := l.members.login(ctx, e)
		if err == nil {
			if _, err = l.members.askStatus(ctx, client); err == nil {
				return client, nil
			}
			err = errors.Join(err, client.Close())
		}
		errs = append(errs, fmt.Errorf("%s: %w", e, err))
	}
	return nil, failure.Errorf(memberReason(errs...), "no member answers: %w", errors.Join(errs...))
}

// replace gives the keyspace the contents of a file.
func (l *loader) replace(ctx context.Context, file string) (*metastorepb.Keyspace, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, failure.SnapshotFile(err)
	}
	defer func() { _ = f.Close() }() // only read from
	info, err := f.Stat()
	if err != nil {
		return nil, failure.SnapshotFile(err)
	}
	client, err := l.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = client.Close() }() // all is sent, or has failed
	done, err := l.upload(ctx, metastorepb.NewKeyspacesClient(client.ActiveConnection()), f, !etcdsnap.HasHash(info.Size()))
	if err != nil {
		return nil, failure.Errorf(loadReason(err), "replace the contents of the keyspace: %w", err)
	}
	if done.Leaseless > 0 {
		l.logger.Warn("the backup lacks the lease of some keys", "keys", done.Leaseless)
	}
	return done.Keyspace, nil
}

// roomPause is the time between two tries while the members have no room for the file.
const roomPause = 10 * time.Second

// upload sends the file again and again while only the files of others take the room for it.
func (l *loader) upload(ctx context.Context, s metastorepb.KeyspacesClient, f io.ReadSeeker, skipHashCheck bool) (*metastorepb.KeyspaceImportResponse, error) {
	for {
		done, err := Upload(ctx, s, f, &metastorepb.KeyspaceImportRequest{Restore: true, SkipHashCheck: skipHashCheck})
		if status.Code(err) != codes.Unavailable || status.Convert(err).Message() != metastorepb.NoRoomNow {
			return done, err
		}
		l.logger.Warn("the members have no room for the backup now; it is sent again soon", "after", roomPause)
		select {
		case <-ctx.Done():
			return nil, err
		case <-time.After(roomPause):
		}
		if _, err := f.Seek(0, io.SeekStart); err != nil {
			return nil, err
		}
	}
}

func loadReason(err error) failure.Reason {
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

// uploadBytes is the size of the part of a file in each message.
const uploadBytes = 64 << 10

// Upload sends a file to the service that imports and restores keyspaces. first is the first request.
func Upload(ctx context.Context, s metastorepb.KeyspacesClient, file io.Reader, first *metastorepb.KeyspaceImportRequest) (*metastorepb.KeyspaceImportResponse, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // the members must not take half a file for the whole
	stream, err := s.Import(ctx)
	if err != nil {
		return nil, err
	}
	for r := first; ; r = new(metastorepb.KeyspaceImportRequest) {
		b := make([]byte, uploadBytes)
		n, err := io.ReadFull(file, b)
		ended := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
		if err != nil && !ended {
			return nil, err
		}
		r.Blob = b[:n]
		if err := stream.Send(r); err != nil || ended {
			break // if Send has failed, the response has the reason
		}
	}
	return stream.CloseAndRecv()
}
