package serverconfig

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"metastore.io/metastore/api/v1alpha1"
)

func parse(t *testing.T, config string) Settings {
	t.Helper()
	var spec v1alpha1.MetaStoreClusterSpec
	if err := yaml.Unmarshal([]byte("server: {config: {"+config+"}}"), &spec); err != nil {
		t.Fatal(err)
	}
	return FromSpec(&spec)
}

func TestValuesMayBeWrittenAsInYAML(t *testing.T) {
	s := parse(t, `a: 10485760, b: "256", c: true, d: [x, z], e: 1h, f: "*", g: "1\nname: x"`)
	want := FileHeader + `a: 10485760
b: 256
c: true
d: "x,z"
e: "1h"
f: "*"
g: "1\nname: x"
`
	if got := s.YAML(); got != want {
		t.Errorf("got\n%s", got)
	}
}

func TestValidateNamesTheKeyAndTheRemedy(t *testing.T) {
	const suite = "cipher-suites: TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"
	pod := v1alpha1.PodSpecOverlay{
		Volumes: []v1alpha1.Volume{
			{Name: "keys", Secret: &corev1.SecretVolumeSource{SecretName: "keys"}},
			{Name: "audit", EmptyDir: &corev1.EmptyDirVolumeSource{}},
		},
		VolumeMounts: []v1alpha1.VolumeMount{{Name: "keys", MountPath: "/keys"}, {Name: "audit", MountPath: "/var/log/audit/"}},
	}
	for config, want := range map[string]string{
		`max-request-bytes: 1e+07, log-level: debug`:           "",
		`flag-of-a-newer-server: 1`:                            "",
		`max-txn-ops: many`:                                    "",
		suite:                                                  "",
		suite + `, tls-max-version: TLS1.2`:                    "must include an ECDHE_ECDSA",
		`quota-backend-bytes: 1`:                               `bytes" cannot be set; use spec.server.quotaBackendBytes`,
		`force-new-cluster: false`:                             "use spec.repair",
		`experimental-force-new-cluster: true`:                 "use spec.repair",
		`ETCD_FORCE_NEW_CLUSTER: true`:                         "use spec.repair",
		`--snapshot-count: 5`:                                  "use spec.server.snapshotCount",
		`client-transport-security: {cert-file: a}`:            "use spec.tls.client",
		`--log-level: debug`:                                   `"--log-level" must be written without leading dashes`,
		`logLevel: debug`:                                      "is not a flag name",
		`name=a: b`:                                            "is not a flag name",
		`cors: $(POD_NAME)`:                                    "without $",
		`max-request-bytes: 1e3`:                               "is 1000; the operator and its Jobs need at least 1572864",
		`max-txn-ops: "0x10"`:                                  "need at least 128",
		`audit-log: stdout, audit-level: all`:                  "",
		`audit-log: /tmp/audit.log`:                            "must be stdout, stderr, or a file on an emptyDir",
		`audit-log: /var/log/audit/a.log`:                      "",
		`audit-log: /var/log/audit/../../lib/metastore/a.log`:  "must be stdout, stderr, or a file on an emptyDir",
		`audit-log: /keys/a.log`:                               "must be stdout, stderr, or a file on an emptyDir",
		`client-crl-file: /keys/client.crl`:                    "",
		`peer-crl-file: /keys-2/peer.crl`:                      "names /keys-2/peer.crl; it must be below a mountPath",
		`auth-token: simple`:                                   "",
		`auth-token: "jwt,priv-key=/keys/k,sign-method=ES256"`: "",
		`auth-token: "jwt,priv-key=/k,sign-method=ES256"`:      "names /k;",
		`auth-token: "jwt,pub-key=/keys/k,sign-method=ES256"`:  "has no priv-key",
		`auth-token: "jwt,priv-key=/keys/k,ttl=5s"`:            "need at least 1m",
		`grpc-keepalive-min-time: 1m`:                          "need at most 5s",
		`cors: ` + strings.Repeat("a", maxSizeBytes):           "at most 4096 are allowed",
	} {
		err := parse(t, config).Validate(pod)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%.80s: got %v, want %q", config, err, want)
		}
	}
}
