package v1alpha1_test

const (
	azureByIdentity = "destination: {azureBlob: {account: acme, container: backups, " +
		"workloadIdentity: {serviceAccountName: a}}}"
	azureBySecret = "destination: {azureBlob: {account: acme, container: backups, credentialsSecretRef: {name: a}}}"
	gcsByIdentity = "destination: {gcs: {bucket: acme_backups, workloadIdentity: {serviceAccountName: a}}}"
	gcsBySecret   = "destination: {gcs: {bucket: acme_backups, credentialsSecretRef: {name: a}}}"
)

func init() {
	const needsSecret = "requires credentialsSecretRef"
	const oneIdentity = "must have exactly one of credentialsSecretRef and workloadIdentity"
	for _, c := range []struct{ destination, setting, wantErr string }{
		{azureByIdentity, "azureBlob.prefix: a/b", ""},
		{azureByIdentity, "azureBlob.endpoint: 'https://acme.blob.core.usgovcloudapi.net'", ""},
		{azureByIdentity, "azureBlob.endpoint: 'https://acme.blob.core.windows.net.example.org'", needsSecret},
		{azureByIdentity, "azureBlob.endpoint: 'http://acme.blob.core.windows.net'", needsSecret},
		{azureByIdentity, "azureBlob.caSecretRef: {name: ca}", needsSecret},
		{azureByIdentity, "azureBlob.credentialsSecretRef: {name: a}", oneIdentity},
		{azureByIdentity, "azureBlob.workloadIdentity: -", oneIdentity},
		{azureBySecret, "azureBlob.endpoint: 'http://azurite.test:10000/acme'", ""},
		{azureBySecret, "azureBlob.endpoint: 'https://azurite.test/?sig=a'", "endpoint is not valid"},
		{azureBySecret, "azureBlob.account: example.org", "account is example.org"},
		{azureBySecret, "azureBlob.container: a--b", "container is a--b"},
		{azureBySecret, "azureBlob.prefix: ../a", "prefix is ../a"},
		{azureBySecret, "pvc: {claimName: a}", "exactly one of pvc, objectStore, azureBlob and gcs"},
		{gcsByIdentity, "gcs.prefix: a/b", ""},
		{gcsByIdentity, "gcs.endpoint: 'https://storage.europe-west3.rep.googleapis.com'", ""},
		{gcsByIdentity, "gcs.endpoint: 'https://storage-vpc.p.googleapis.com'", ""},
		{gcsByIdentity, "gcs.endpoint: 'https://storage.example.org'", needsSecret},
		{gcsByIdentity, "gcs.caSecretRef: {name: ca}", needsSecret},
		{gcsByIdentity, "gcs.credentialsSecretRef: {name: a}", oneIdentity},
		{gcsBySecret, "gcs.endpoint: 'http://gcs.test:4443'", ""},
		{gcsBySecret, "gcs.endpoint: 'http://gcs.test/storage/v1'", "endpoint is not valid"},
		{gcsBySecret, "gcs.bucket: a/b", "bucket is a/b"},
		{gcsBySecret, "gcs.prefix: /a", "prefix is /a"},
	} {
		tc := kindCase{kind: backup, name: "with " + c.setting, before: lines(c.destination, "destination."+c.setting)}
		if c.wantErr != "" {
			tc.wantErr = lines(c.wantErr)
		}
		otherKinds = append(otherKinds, tc)
	}
}
