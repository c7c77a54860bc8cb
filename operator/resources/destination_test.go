package resources

import (
	"reflect"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"metastore.io/metastore/api/v1alpha1"
)

func TestObjectStoreOptions(t *testing.T) {
	d := toBucket()
	s := d.ObjectStore
	s.CredentialsSecretRef, s.CASecretRef = nil, nil
	plain := DestinationFragment(d, "--to", AccessWrite)
	s.AddressingStyle = "Auto"
	if got := DestinationFragment(d, "--to", AccessWrite); !reflect.DeepEqual(got, plain) {
		t.Errorf("the default style adds something that older images refuse: %+v", got)
	}

	s.AddressingStyle, s.ServerSideEncryption, s.KMSKeyID = "Virtual", "aws:kms", "alias/backups"
	for access, want := range map[DestinationAccess][]string{
		AccessWrite: {"--s3-addressing-style=virtual", "--s3-sse=aws:kms", "--s3-sse-kms-key-id=alias/backups"},
		AccessRead:  {"--s3-addressing-style=virtual"},
	} {
		if got := DestinationFragment(d, "--to", access).Args[len(plain.Args):]; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}

	const url = "http://proxy.example.org:3128"
	for proxy, want := range map[*v1alpha1.ObjectStoreProxy][]corev1.EnvVar{
		{URL: url, NoProxy: "10.0.0.0/8"}: {
			{Name: "HTTP_PROXY", Value: url}, {Name: "HTTPS_PROXY", Value: url}, {Name: "NO_PROXY", Value: ".svc,10.0.0.0/8"},
		},
		{URLSecretRef: &v1alpha1.SecretRef{Name: "proxy"}}: {
			envVarFromSecret("HTTP_PROXY", "proxy", "proxy-url", false),
			envVarFromSecret("HTTPS_PROXY", "proxy", "proxy-url", false), {Name: "NO_PROXY", Value: ".svc"},
		},
	} {
		s.Proxy = proxy
		if got := DestinationFragment(d, "--from", AccessRead).Env; !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}
