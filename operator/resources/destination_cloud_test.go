package resources

import (
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"metastore.io/metastore/api/v1alpha1"
)

func toAzure() v1alpha1.BackupDestination {
	return v1alpha1.BackupDestination{AzureBlob: &v1alpha1.AzureBlobDestination{
		Account: "acme", Container: "backups", Prefix: "a/b",
		WorkloadIdentity: &v1alpha1.WorkloadIdentity{ServiceAccountName: "backups"},
	}}
}

func toGCS() v1alpha1.BackupDestination {
	return v1alpha1.BackupDestination{GCS: &v1alpha1.GCSDestination{
		Bucket: "backups", Prefix: "a/b", WorkloadIdentity: &v1alpha1.WorkloadIdentity{ServiceAccountName: "backups"},
	}}
}

func TestWorkloadIdentityReachesJobsAndArchivers(t *testing.T) {
	for _, tc := range []struct {
		to               v1alpha1.BackupDestination
		url, args, label string
	}{
		{toAzure(), "azblob://backups/a/b", "--azure-account=acme --azure-workload-identity", "true"},
		{toGCS(), "gs://backups/a/b", "--gcs-workload-identity", ""},
	} {
		if got := ArtifactURL(tc.to, "c"); got != tc.url+"/c" {
			t.Errorf("the URL is %s", got)
		}
		job := JobBuilder{PodFragment: PodFragment{}.Merge(DestinationFragment(tc.to, "--to", AccessWrite))}.Build()
		archiver := archiverOf(&v1alpha1.MetaStoreCluster{}, tc.to, OperatorAssignsUIDs).Deployment()
		for _, pod := range []corev1.PodTemplateSpec{job.Spec.Template, archiver.Spec.Template} {
			args := strings.Join(pod.Spec.Containers[0].Args, " ")
			if !strings.Contains(args, "--to="+tc.url+" "+tc.args) || pod.Spec.ServiceAccountName != "backups" ||
				pod.Labels[labelAzureWorkloadIdentity] != tc.label {
				t.Errorf("%s: the pod is %+v", tc.url, pod)
			}
		}
	}
}

func TestCloudSecretsReachThePod(t *testing.T) {
	keys := &v1alpha1.SecretRef{Name: "keys"}
	ca := &v1alpha1.SecretRef{Name: "ca"}
	proxy := &v1alpha1.ObjectStoreProxy{URLSecretRef: &v1alpha1.SecretRef{Name: "proxy"}}
	for _, tc := range []struct {
		to        v1alpha1.BackupDestination
		args, env string
		volumes   int
	}{
		{
			v1alpha1.BackupDestination{AzureBlob: &v1alpha1.AzureBlobDestination{
				Account: "acme", Container: "b", Endpoint: "https://e",
				CredentialsSecretRef: keys, CASecretRef: ca, Proxy: proxy,
			}},
			"--to=azblob://b --azure-account=acme --azure-endpoint=https://e " +
				"--azure-ca-file=/etc/metastore/store/ca.crt",
			"HTTP_PROXY HTTPS_PROXY NO_PROXY " +
				"AZURE_STORAGE_KEY AZURE_STORAGE_SAS_TOKEN AZURE_TENANT_ID AZURE_CLIENT_ID AZURE_CLIENT_SECRET",
			1,
		},
		{
			v1alpha1.BackupDestination{GCS: &v1alpha1.GCSDestination{
				Bucket: "b", Endpoint: "https://e", CredentialsSecretRef: keys, CASecretRef: ca, Proxy: proxy,
			}},
			"--to=gs://b --gcs-endpoint=https://e --gcs-credentials-file=/etc/metastore/gcs/service-account.json " +
				"--gcs-ca-file=/etc/metastore/store/ca.crt",
			"HTTP_PROXY HTTPS_PROXY NO_PROXY",
			2,
		},
	} {
		got := DestinationFragment(tc.to, "--to", AccessWrite)
		var env, secrets []string
		for _, e := range got.Env {
			env = append(env, e.Name)
		}
		if strings.Join(got.Args, " ") != tc.args || strings.Join(env, " ") != tc.env ||
			len(got.Volumes) != tc.volumes || len(got.Labels) > 0 {
			t.Errorf("got %+v, want %+v", got, tc)
		}
		for _, s := range DestinationSecrets(tc.to, "spec") {
			secrets = append(secrets, s.Name)
		}
		if !slices.Equal(secrets, []string{"keys", "ca", "proxy"}) {
			t.Errorf("%s requires the Secrets %q", tc.args, secrets)
		}
	}
}

func TestAzureSecretNeedsOneKindOfCredentials(t *testing.T) {
	d := toAzure()
	d.AzureBlob.CredentialsSecretRef = &v1alpha1.SecretRef{Name: "keys"}
	for keys, want := range map[string]string{
		"account-key":                       "",
		"sas-token":                         "",
		"tenant-id client-id client-secret": "",
		"access-key-id":                     "account-key or sas-token or client-secret",
		"client-id client-secret":           "account-key or sas-token or tenant-id",
	} {
		secret := &corev1.Secret{Data: map[string][]byte{}}
		for key := range strings.FieldsSeq(keys) {
			secret.Data[key] = []byte("value")
		}
		if got := DestinationSecrets(d, "spec")[0].MissingKey(secret); got != want {
			t.Errorf("%s: %q is missing, want %q", keys, got, want)
		}
	}
}

// The account is not part of the archive's URL.
func TestAnotherAzureAccountIsAnotherArchive(t *testing.T) {
	a := archiverOf(&v1alpha1.MetaStoreCluster{}, toAzure(), OperatorAssignsUIDs)
	live := a.Deployment()
	a.Schedule.Spec.Template.Spec.Destination.AzureBlob.Account = "other"
	if a.WritesSameArchiveAs(live) {
		t.Error("the archiver keeps writing to the old account")
	}
}
