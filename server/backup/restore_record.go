package backup

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/dirswap"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/backup/pitr"
)

// restoreRecord identifies the restore that created a data directory.
type restoreRecord dirswap.Record[RestoreResult]

// restoreArgs maps the name of each command-line argument that affects a restore's result to its value. It is
// used to check that a retried restore has the same arguments. Credentials are excluded, because they may be
// rotated between attempts. A missing argument equals an empty one, so any argument added in the future must
// default to empty.
type restoreArgs map[string]string

func newRestoreArgs(o RestoreOptions, from destination.Store) restoreArgs {
	var peerURLs []string
	for _, u := range o.MemberConfig.AdvertisePeerURLs {
		peerURLs = append(peerURLs, u.String())
	}
	slices.Sort(peerURLs)
	r := restoreArgs{
		"NAME":                          path.Clean(o.BackupName),
		"--from":                        from.String(),
		"--etcd-snapshot":               strconv.FormatBool(o.IsEtcdSnapshot),
		"--bump-revision":               strconv.FormatUint(o.RevisionBump, 10),
		"--name":                        o.MemberConfig.Name,
		"--storage-engine":              o.MemberConfig.StorageEngine,
		"--initial-cluster":             o.MemberConfig.InitialCluster,
		"--initial-cluster-token":       o.MemberConfig.InitialClusterToken,
		"--initial-advertise-peer-urls": strings.Join(peerURLs, ","),
	}
	maps.Copy(r, o.Source.EndpointArgs())
	if o.RecoveryTarget.Revision != 0 {
		r["--until-revision"] = strconv.FormatInt(o.RecoveryTarget.Revision, 10)
	}
	switch {
	case o.RecoveryTarget.UseLatest:
		r["--until"] = "latest"
	case !o.RecoveryTarget.Time.IsZero():
		r["--until"] = formatTargetTime(o.RecoveryTarget.Time)
	}
	if o.RecoveryTarget.IsSet() {
		r["--keyspace"] = cmp.Or(o.TargetRevisionKeyspace, defaultKeyspaceName)
	}
	return r
}

func formatTargetTime(t time.Time) string { return t.UTC().Format(time.RFC3339Nano) }

// describeChangedArgs lists the arguments in which a repeated restore differs from the recorded one.
func (s *restoreRecord) describeChangedArgs(o RestoreOptions, requested restoreArgs) (all []string) {
	first := maps.Clone(s.Args)
	if first == nil {
		first = s.inferLegacyArgs(o, requested)
	}
	// When the operator retries a restore, it replaces the user's target with the exact recovery point that
	// the first attempt found. Treat those two as the same argument.
	if m := s.Result.RecoveryPoint; m != nil && m.Time.Equal(o.RecoveryTarget.Time) {
		targetsTimeOnly := o.RecoveryTarget.Revision == 0 && first["--until-revision"] == ""
		if o.RecoveryTarget.Revision == m.Revision || targetsTimeOnly {
			first["--until"] = requested["--until"]
			first["--until-revision"] = requested["--until-revision"]
		}
	}
	both := maps.Clone(first)
	maps.Copy(both, requested)
	for _, arg := range slices.Sorted(maps.Keys(both)) {
		if first[arg] != requested[arg] {
			all = append(all, fmt.Sprintf("%s was %q and is now %q", arg, first[arg], requested[arg]))
		}
	}
	if m := s.Result.Manifest; m != nil && failure.CheckClusterID(m.ClusterID, o.ExpectedClusterID) != nil {
		all = append(all, fmt.Sprintf("the backup was from cluster %s and --cluster-id is now %s", m.ClusterID, o.ExpectedClusterID))
	}
	return all
}

// inferLegacyArgs reconstructs the arguments of a restore that an older MetaStore version ran, because those
// versions recorded only the result. Arguments that cannot be derived from the result are assumed to equal
// the requested ones, so that a restore can be retried after an upgrade.
func (s *restoreRecord) inferLegacyArgs(o RestoreOptions, requested restoreArgs) restoreArgs {
	first := maps.Clone(requested)
	m := s.Result.Manifest
	until := s.Result.RecoveryPoint
	first["--etcd-snapshot"] = strconv.FormatBool(m == nil)
	if m == nil {
		return first
	}
	if path.Dir(m.Name) != requested["NAME"] { // the NAME argument may also be the backup's parent directory; see findManifest
		first["NAME"] = m.Name
	}
	first["--bump-revision"] = strconv.FormatInt(s.Result.Revision-max(m.Revision, 1), 10)
	switch {
	case until == nil:
		first["--until"] = ""
		first["--until-revision"] = ""
		first["--keyspace"] = ""
		return first
	case o.RecoveryTarget.Revision != 0:
		first["--until-revision"] = strconv.FormatInt(until.Revision, 10)
		if !o.RecoveryTarget.Time.IsZero() && o.RecoveryTarget.Time.Before(until.Time) {
			first["--until"] = formatTargetTime(until.Time)
		}
	case !o.RecoveryTarget.UseLatest:
		target := o.RecoveryTarget.Time
		if target.Before(until.Time) || target.Sub(until.Time) > pitr.MaxRecoveryPointLag {
			first["--until"] = formatTargetTime(until.Time)
		}
	}
	if o.TargetRevisionKeyspace != "" {
		first["--keyspace"] = until.Keyspace
	}
	return first
}
