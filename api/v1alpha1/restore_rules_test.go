package v1alpha1_test

const restore = "MetaStoreRestore"

func init() {
	minimalSpecs[restore] = "{mode: NewCluster, clusterName: store, source: {backupRef: {name: nightly}}}"
	otherKinds = append(otherKinds, restores...)
	creations = append(creations, createCase{"begins with a restore", lines("bootstrap: {restore: r}"), nil},
		createCase{"begins with nothing", lines("bootstrap: {}"), lines("spec.bootstrap.restore", "Required value")})
	updates = append(updates,
		updateCase{
			"another beginning", lines("bootstrap: {restore: r}"), lines("bootstrap.restore: s"),
			lines("spec.bootstrap", "bootstrap was set and cannot be changed"),
		},
		updateCase{
			"no beginning any more", lines("bootstrap: {restore: r}"), lines("bootstrap: -"),
			lines("bootstrap was set and cannot be changed"),
		},
		updateCase{"a beginning after all", nil, lines("bootstrap: {restore: r}"), lines("bootstrap was not set and cannot be changed")},
		updateCase{"more of the same beginning", lines("bootstrap: {restore: r}"), lines("replicas: 5"), nil})
}

const (
	inPlace    = "mode: InPlace"
	confirm    = "confirmClusterName: store"
	toVolume   = "{pvc: {claimName: a}}"
	ofKeyspace = "mode: Keyspace"
	ofSchedule = "source: {scheduleRef: {name: nightly}}"
)

var restores = []kindCase{
	{restore, "smallest", nil, nil, nil},
	{restore, "full", lines(inPlace, confirm,
		"source: {artifact: {destination: {pvc: {claimName: a, subPath: b}}, name: apps/store/nightly-1}}",
		"encryption: {secretRef: {name: age}}", "allowForeignCluster: true", "revisionBump: 5", "preRestoreBackup: "+toVolume), nil, nil},
	{restore, "of etcd", lines("source: {etcdSnapshot: {destination: "+toVolume+", file: snapshot.db}}", "revisionBump: 0"), nil, nil},
	{restore, "from a survivor", lines("mode: ForceNewCluster", confirm, "source: -"), nil, nil},
	{
		restore, "a long name", lines("metadata.name: x12345678901234567890123456789012345678901234567890"), nil,
		lines("metadata.name is x123", "at most 50 characters"),
	},
	{restore, "of an unknown mode", lines("mode: Merge"), nil, lines("mode", `"Merge"`)},
	{restore, "of no cluster", lines("clusterName: -"), nil, lines("spec.clusterName", "Required value")},
	{
		restore, "unconfirmed", lines(inPlace), nil,
		lines("spec.confirmClusterName", "confirmClusterName is not set; with mode InPlace it must be store"),
	},
	{
		restore, "confirmed for another", lines(inPlace, "confirmClusterName: other"), nil,
		lines("confirmClusterName is other; with mode InPlace it must be store"),
	},
	{
		restore, "unconfirmed, from a survivor", lines("mode: ForceNewCluster", "source: -"), nil,
		lines("confirmClusterName is not set; with mode ForceNewCluster"),
	},
	{
		restore, "of nothing", lines("source: -"), nil,
		lines("source is not set; it is required with modes NewCluster, InPlace and Keyspace"),
	},
	{
		restore, "of an empty source", lines("source: {}"), nil,
		lines("source has 0 fields set; must have exactly one of backupRef, scheduleRef, artifact and etcdSnapshot"),
	},
	{
		restore, "of two sources", lines("source.etcdSnapshot: {destination: " + toVolume + ", file: a}"), nil,
		lines("source has 2 fields set"),
	},
	{
		restore, "from a survivor and a source", lines("mode: ForceNewCluster", confirm), nil,
		lines("source is set", "mode is ForceNewCluster"),
	},
	{restore, "from a survivor, ahead", lines("mode: ForceNewCluster", confirm, "source: -", "revisionBump: 5"), nil,
		lines("mode is ForceNewCluster; revisionBump and encryption are not allowed with it")},
	{
		restore, "back in time", lines(inPlace, confirm, "revisionBump: 0"), nil,
		lines("revisionBump is 0; must be at least 1 with mode InPlace"),
	},
	{restore, "far back in time", lines("revisionBump: -1"), nil, lines("revisionBump is -1; must be between 0 and 1000000000000")},
	{
		restore, "with a backup of what is not there", lines("preRestoreBackup: " + toVolume), nil,
		lines("mode is NewCluster; preRestoreBackup is allowed with mode InPlace only"),
	},
	{
		restore, "of a foreign cluster into a new one", lines("allowForeignCluster: true"), nil,
		lines("mode is NewCluster; allowForeignCluster is allowed with mode InPlace only"),
	},
	{
		restore, "of an artifact elsewhere", lines("source: {artifact: {destination: " + toVolume + ", name: ../a}}"),
		nil, lines("artifact.name is ../a; must be a relative path"),
	},
	{
		restore, "of a file elsewhere", lines("source: {etcdSnapshot: {destination: " + toVolume + ", file: /a}}"),
		nil, lines("etcdSnapshot.file is /a; must be a relative path"),
	},
	{
		restore, "of a file named by its time",
		lines("source: {etcdSnapshot: {destination: " + toVolume + ", file: 'etcd (old)/2026-01-02T14:03:00+01:00_é@a=b.db'}}"), nil, nil,
	},
	{
		restore, "of an artifact named by its time",
		lines("source: {artifact: {destination: " + toVolume + ", name: 'copies/14:03'}}"), nil, nil,
	},
	{
		restore, "of a file without a name", lines("source: {etcdSnapshot: {destination: " + toVolume + ", file: ''}}"),
		nil, lines("must be a relative path"),
	},
	{
		restore, "of a directory", lines("source: {etcdSnapshot: {destination: " + toVolume + ", file: a/}}"), nil,
		lines("etcdSnapshot.file is a/; must be a relative path"),
	},
	{
		restore, "of a file with a tab", lines("source: {etcdSnapshot: {destination: " + toVolume + `, file: "a\tb"}}`),
		nil, lines("must be a relative path"),
	},
	{
		restore, "of a keyspace",
		lines(ofKeyspace, "clusterName: -", "keyspaceName: blue", "confirmKeyspaceName: blue", "sourceKeyspace: apps-blue"), nil, nil,
	},
	{restore, "of a keyspace that begins with it", lines(ofKeyspace, "clusterName: -", "keyspaceName: blue"), nil, nil},
	{
		restore, "of a keyspace without a name", lines(ofKeyspace, "clusterName: -"), nil,
		lines("spec.keyspaceName", "keyspaceName is not set; it is required with mode Keyspace"),
	},
	{
		restore, "of a keyspace and a cluster", lines(ofKeyspace, "keyspaceName: blue"), nil,
		lines("clusterName or confirmClusterName is set; they are not allowed with mode Keyspace"),
	},
	{restore, "of a keyspace, confirmed for another",
		lines(ofKeyspace, "clusterName: -", "keyspaceName: blue", "confirmKeyspaceName: red"), nil,
		lines("confirmKeyspaceName is red; must equal keyspaceName, which is blue")},
	{
		restore, "of a keyspace from nothing", lines(ofKeyspace, "clusterName: -", "keyspaceName: blue", "source: -"),
		nil, lines("source is not set"),
	},
	{
		restore, "of a keyspace, ahead", lines(ofKeyspace, "clusterName: -", "keyspaceName: blue", "revisionBump: 5"),
		nil, lines("revisionBump is set; it is not allowed with mode Keyspace"),
	},
	{
		restore, "of a keyspace with mode NewCluster", lines("keyspaceName: blue"), nil,
		lines("keyspaceName is blue; it is required with mode Keyspace and not allowed with other modes"),
	},
	{
		restore, "of a keyspace with no such name", lines(ofKeyspace, "clusterName: -", "keyspaceName: blue", "sourceKeyspace: A_b"),
		nil, lines("sourceKeyspace is A_b; must consist of lower-case letters"),
	},
	{
		restore, "of a part of a backup into a cluster", lines("sourceKeyspace: a"), nil,
		lines("mode is NewCluster; sourceKeyspace is allowed with mode Keyspace only"),
	},
	{restore, "of the newest moment", lines(ofSchedule), nil, nil},
	{restore, "of a schedule and a backup", lines("source.scheduleRef: {name: nightly}"), nil, lines("source has 2 fields set")},
	{restore, "until a time", lines(ofSchedule, "until: {time: '2026-03-01T14:02:00+01:00'}"), nil, nil},
	{restore, "until a time without quotes", lines(ofSchedule, "until.time: 2026-03-01T13:02:00.250Z"), nil, nil},
	{restore, "until a time without a zone", lines(ofSchedule, "until: {time: '2026-03-01T14:02:00'}"), nil,
		lines("until.time is 2026-03-01T14:02:00; must be a timestamp with a time zone, such as")},
	{
		restore, "until a time that no clock shows", lines(ofSchedule, "until: {time: '2026-03-01T25:02:00Z'}"), nil,
		lines("until.time is 2026-03-01T25:02:00Z"),
	},
	{
		restore, "until a day that does not exist", lines(ofSchedule, "until: {time: '2026-02-29T14:02:00Z'}"), nil,
		lines("that month has no such day"),
	},
	{restore, "until a leap day", lines(ofSchedule, "until: {time: '2028-02-29T14:02:00Z'}"), nil, nil},
	{restore, "until a revision", lines(ofSchedule, "until: {revision: 7, keyspace: apps-blue}"), nil, nil},
	{restore, "until revision 0", lines(ofSchedule, "until: {revision: 0}"), nil, lines("until.revision is 0; must be at least 1")},
	{
		restore, "until a revision of no keyspace", lines(ofSchedule, "until: {revision: 7, keyspace: A_b}"), nil,
		lines("until.keyspace is A_b; must consist of lower-case letters"),
	},
	{restore, "until nothing", lines(ofSchedule, "until: {}"), nil, lines("until has neither time nor revision")},
	{
		restore, "until a time and a revision",
		lines(ofSchedule, "until: {time: '2026-03-01T13:02:00Z', revision: 7, keyspace: a}"), nil, nil,
	},
	{
		restore, "until latest and a revision", lines(ofSchedule, "until: {time: latest, revision: 7}"), nil,
		lines("until.time is latest; with until.revision it must be a timestamp"),
	},
	{
		restore, "until a time of a keyspace", lines(ofSchedule, "until: {time: latest, keyspace: a}"), nil,
		lines("until.keyspace is set; it requires until.revision"),
	},
	{
		restore, "until the end of an archive",
		lines("source: {artifact: {destination: "+toVolume+", name: a/b}}", "until: {time: latest}"), nil, nil,
	},
	{
		restore, "until a moment of a backup", lines("until: {time: latest}"), nil,
		lines("spec.until", "until is set; it requires source.scheduleRef"),
	},
	{
		restore, "of a keyspace until a revision",
		lines(ofKeyspace, "clusterName: -", "keyspaceName: blue", ofSchedule, "until: {revision: 7}"), nil, nil,
	},
	{restore, "of a keyspace until a revision of another",
		lines(ofKeyspace, "clusterName: -", "keyspaceName: blue", ofSchedule, "until: {revision: 7, keyspace: a}"), nil,
		lines("until.keyspace is set; it is not allowed with mode Keyspace")},
	{restore, "with a label", nil, lines("metadata.labels: {a: b}"), nil},
	{
		restore, "of another backup", nil, lines("source.backupRef.name: other"),
		lines("the spec of the restore of store cannot be changed; create another restore"),
	},
}
