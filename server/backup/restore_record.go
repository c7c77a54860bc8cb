package backup

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/backup/pitr"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/sys/disk"
)

const (
	// restoreRecordFile holds the restoreRecord. It is the last file that a restore writes to a data
	// directory, and so marks the directory as complete.
	restoreRecordFile     = "RESTORED"
	maxRestoreRecordBytes = 64 << 10
)

// restoreRecord identifies the restore that created a data directory.
type restoreRecord struct {
	Once string `json:"once"`
	// Replaced reports that the restore replaced an existing data directory.
	Replaced bool   `json:"replaced"`
	Result   Result `json:"restored"`
	// Args is nil in records written by older versions.
	Args restoreArgs `json:"request,omitempty"`
	// Fingerprint identifies a raw snapshot file. It is empty in records written by older versions.
	Fingerprint string `json:"fingerprint,omitempty"`
	// Counters describes the default keyspace at the time of the restore, for mayHaveWrites. It is nil in
	// records written by older versions.
	Counters *etcdsnap.Counters `json:"counters,omitempty"`
}

// restoreArgs holds the arguments that determine the result of a restore, keyed by their command-line names.
// A missing argument equals an empty one, so any argument added later must be empty by default. Credentials
// are excluded, because they may be rotated between two attempts.
type restoreArgs map[string]string

func newRestoreArgs(o RestoreOptions, from destination.Store) restoreArgs {
	var peerURLs []string
	for _, u := range o.Member.AdvertisePeerURLs {
		peerURLs = append(peerURLs, u.String())
	}
	slices.Sort(peerURLs)
	r := restoreArgs{
		"NAME":                          path.Clean(o.Name),
		"--from":                        from.String(),
		"--etcd-snapshot":               strconv.FormatBool(o.EtcdSnapshot),
		"--bump-revision":               strconv.FormatUint(o.BumpRevision, 10),
		"--name":                        o.Member.Name,
		"--storage-engine":              o.Member.StorageEngine,
		"--initial-cluster":             o.Member.InitialCluster,
		"--initial-cluster-token":       o.Member.InitialClusterToken,
		"--initial-advertise-peer-urls": strings.Join(peerURLs, ","),
	}
	if _, local := from.LocalPath(o.Name); !local {
		r["--s3-endpoint"] = o.From.S3.Endpoint
	}
	if o.Until.Revision != 0 {
		r["--until-revision"] = strconv.FormatInt(o.Until.Revision, 10)
	}
	switch {
	case o.Until.Latest:
		r["--until"] = "latest"
	case !o.Until.Time.IsZero():
		r["--until"] = formatUntil(o.Until.Time)
	}
	if o.Until.IsSet() {
		r["--keyspace"] = cmp.Or(o.Keyspace, defaultKeyspace)
	}
	return r
}

func formatUntil(t time.Time) string { return t.UTC().Format(time.RFC3339Nano) }

// differences lists the arguments in which a repeated restore differs from the recorded one.
func (s *restoreRecord) differences(o RestoreOptions, requested restoreArgs) (all []string) {
	first := maps.Clone(s.Args)
	if first == nil {
		first = s.inferArgs(o, requested)
	}
	// On a retry, the operator passes the resolved recovery point instead of the original target. Treat the
	// two as equal.
	if m := s.Result.Point; m != nil && m.Time.Equal(o.Until.Time) {
		if o.Until.Revision == m.Revision || o.Until.Revision == 0 && first["--until-revision"] == "" {
			first["--until"], first["--until-revision"] = requested["--until"], requested["--until-revision"]
		}
	}
	both := maps.Clone(first)
	maps.Copy(both, requested)
	for _, arg := range slices.Sorted(maps.Keys(both)) {
		if first[arg] != requested[arg] {
			all = append(all, fmt.Sprintf("%s was %q and is now %q", arg, first[arg], requested[arg]))
		}
	}
	if m := s.Result.Manifest; m != nil && failure.CheckCluster(m.ClusterID, o.ClusterID) != nil {
		all = append(all, fmt.Sprintf("the backup was from cluster %s and --cluster-id is now %s", m.ClusterID, o.ClusterID))
	}
	return all
}

// inferArgs reconstructs the arguments of a restore by an older version from its result. Arguments that the
// result does not contradict are copied from requested, so that a restore can be retried after an upgrade.
func (s *restoreRecord) inferArgs(o RestoreOptions, requested restoreArgs) restoreArgs {
	first, m, until := maps.Clone(requested), s.Result.Manifest, s.Result.Point
	first["--etcd-snapshot"] = strconv.FormatBool(m == nil)
	if m == nil {
		return first
	}
	if path.Dir(m.Name) != requested["NAME"] { // the name may omit the ID; see findManifest
		first["NAME"] = m.Name
	}
	first["--bump-revision"] = strconv.FormatInt(s.Result.Revision-max(m.Revision, 1), 10)
	switch {
	case until == nil:
		first["--until"], first["--until-revision"], first["--keyspace"] = "", "", ""
		return first
	case o.Until.Revision != 0:
		first["--until-revision"] = strconv.FormatInt(until.Revision, 10)
		if !o.Until.Time.IsZero() && o.Until.Time.Before(until.Time) {
			first["--until"] = formatUntil(until.Time)
		}
	case !o.Until.Latest && (o.Until.Time.Before(until.Time) || o.Until.Time.Sub(until.Time) > pitr.MaxPointDistance):
		first["--until"] = formatUntil(until.Time)
	}
	if o.Keyspace != "" {
		first["--keyspace"] = until.Keyspace
	}
	return first
}

// readRecord returns the restore record in dir, or nil if dir was not completed by a restore with this ID.
func (s *dirSwap) readRecord(dir string) (*restoreRecord, error) {
	b, err := disk.ReadFile(s.fs, filepath.Join(dir, restoreRecordFile), maxRestoreRecordBytes)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil, nil
	}
	if err != nil {
		return nil, failure.LocalIO("read the restore record in "+dir, err)
	}
	var record restoreRecord
	if err := json.Unmarshal(b, &record); err != nil {
		return nil, failure.Errorf(failure.Failed, "cannot parse %s: %w", filepath.Join(dir, restoreRecordFile), err)
	}
	if record.Once != s.restoreID {
		return nil, nil
	}
	return &record, nil
}

// writeRecord writes the restore record, which marks the new data directory as complete.
func (s *dirSwap) writeRecord(content restoreRecord) error {
	exists, err := s.exists(s.dir)
	if err != nil {
		return err
	}
	content.Once, content.Replaced = s.restoreID, exists
	b, err := json.Marshal(content)
	if err != nil {
		return failure.WithReason(failure.Failed, err)
	}
	if err := disk.WriteFile(s.fs, s.newDir, restoreRecordFile, b); err != nil {
		return failure.LocalIO("write the restore record in "+s.newDir, err)
	}
	return nil
}
