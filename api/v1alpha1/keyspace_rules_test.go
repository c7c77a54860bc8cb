package v1alpha1_test

const keyspace = "MetaStoreKeyspace"

func init() {
	minimalSpecs[keyspace] = "{clusterRef: {name: store}}"
	otherKinds = append(otherKinds, []kindCase{
		{keyspace, "smallest", nil, nil, nil},
		{keyspace, "full", lines("clusterRef.namespace: stores", "quota: 1Gi", "requestsPerSecond: 500", "watchers: 100", "history: 1h30m",
			"secretName: etcd", "deletionPolicy: Delete", "bootstrap: {restore: r}"), nil, nil},
		{keyspace, "a long name", lines("metadata.name: " + longName), nil, lines("metadata.name is xxx", "at most 100 characters")},
		{keyspace, "of no cluster", lines("clusterRef: {}"), nil, lines("spec.clusterRef.name", "Required value")},
		{keyspace, "too small", lines("quota: 1Ki"), nil, lines("quota is 1Ki; must be at least 1Mi")},
		{keyspace, "for nobody", lines("requestsPerSecond: 0"), nil, lines("requestsPerSecond is 0; must be between 1 and 1000000")},
		{keyspace, "without watchers", lines("watchers: 0"), nil, lines("watchers is 0; must be between 1 and 10000000")},
		{keyspace, "without history", lines("history: 0s"), nil, lines("history is 0s; must be a duration of 1s or more")},
		{keyspace, "with a history of days", lines("history: 1d"), nil, lines("history is 1d; must be a duration")},
		{
			keyspace, "with a Secret of no name", lines("secretName: A_b"), nil,
			lines("secretName is A_b; must consist of lower-case letters"),
		},
		{keyspace, "with an unknown policy", lines("deletionPolicy: Burn"), nil, lines("deletionPolicy", `"Burn"`)},
		{
			keyspace, "with a last backup",
			lines("deletionPolicy: BackupThenDelete", "deletionBackup: {destination: {pvc: {claimName: a}}}"), nil, nil,
		},
		{
			keyspace, "with a last backup to nowhere", lines("deletionPolicy: BackupThenDelete"), nil,
			lines("deletionPolicy is BackupThenDelete but deletionBackup is not set"),
		},
		{
			keyspace, "of another cluster", nil, lines("clusterRef.name: other"),
			lines("clusterRef.name is store and cannot be changed to other; create another keyspace"),
		},
		{keyspace, "with another Secret", nil, lines("secretName: other"), lines("secretName is not set and cannot be changed to other")},
		{keyspace, "that begins with nothing", lines("bootstrap: {}"), nil, lines("spec.bootstrap.restore", "Required value")},
		{keyspace, "with a restore after all", nil, lines("bootstrap: {restore: r}"), lines("bootstrap was not set and cannot be changed")},
		{
			keyspace, "with another restore", lines("bootstrap: {restore: r}"), lines("bootstrap.restore: s"),
			lines("bootstrap was set and cannot be changed"),
		},
		{
			keyspace, "without its restore", lines("bootstrap: {restore: r}"), lines("bootstrap: -"),
			lines("bootstrap was set and cannot be changed"),
		},
		{
			keyspace, "that becomes a replica", nil,
			lines("replicaOf: {endpoints: ['https://old:2379'], keyspace: blue, credentialsSecretRef: {name: old}}"), nil,
		},
		{
			keyspace, "with a password in a URL", lines("replicaOf: {endpoints: ['https://a@old:2379']}"), nil,
			lines("replicaOf.endpoints has https://a@old:2379"),
		},
		{keyspace, "with other limits", nil, lines("quota: 2Gi", "history: 5m"), nil},
	}...)
}
