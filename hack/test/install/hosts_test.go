package install

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/yaml"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/resources"
)

// These types model only those configuration fields of other products that config/samples/hosts uses. They
// are derived from the sources named below, all under the Apache License 2.0.
type (
	// kubeadmConfig is a ClusterConfiguration, based on cmd/kubeadm/app/apis/kubeadm/v1beta4/types.go of
	// k8s.io/kubernetes v1.37.2.
	kubeadmConfig struct {
		metav1.TypeMeta `json:",inline"`
		Etcd            struct {
			External struct {
				Endpoints []string `json:"endpoints"`
				tlsFiles  `json:",inline"`
			} `json:"external"`
		} `json:"etcd"`
	}

	// k3sConfig holds k3s server flags, based on pkg/cli/cmds/server.go of github.com/k3s-io/k3s, commit
	// 005499a940eafe99977bcabd6991a888a4cb6642.
	k3sConfig struct {
		Endpoint string `json:"datastore-endpoint"`
		CAFile   string `json:"datastore-cafile"`
		CertFile string `json:"datastore-certfile"`
		KeyFile  string `json:"datastore-keyfile"`
	}

	// vclusterValues holds vcluster chart values, based on config/config.go of github.com/loft-sh/vcluster,
	// commit 000779f0d780a79bcd6df83609add39d70e1dcc9.
	vclusterValues struct {
		ControlPlane struct {
			BackingStore struct {
				Etcd struct {
					External struct {
						Enabled  bool     `json:"enabled"`
						Endpoint string   `json:"endpoint"`
						TLS      tlsFiles `json:"tls"`
					} `json:"external"`
				} `json:"etcd"`
			} `json:"backingStore"`
			StatefulSet struct {
				Persistence struct {
					AddVolumes      []corev1.Volume      `json:"addVolumes"`
					AddVolumeMounts []corev1.VolumeMount `json:"addVolumeMounts"`
				} `json:"persistence"`
			} `json:"statefulSet"`
		} `json:"controlPlane"`
	}

	// tlsFiles holds the TLS file fields, which have the same names in kubeadm and vcluster.
	tlsFiles struct {
		CAFile   string `json:"caFile"`
		CertFile string `json:"certFile"`
		KeyFile  string `json:"keyFile"`
	}
)

// datastoreAccess describes how a product connects to its datastore.
type datastoreAccess struct {
	endpoint string
	files    tlsFiles
}

type configuration interface{ access() datastoreAccess }

func (c *kubeadmConfig) access() datastoreAccess {
	return datastoreAccess{strings.Join(c.Etcd.External.Endpoints, ","), c.Etcd.External.tlsFiles}
}

func (c *k3sConfig) access() datastoreAccess {
	return datastoreAccess{c.Endpoint, tlsFiles{c.CAFile, c.CertFile, c.KeyFile}}
}

func (c *vclusterValues) access() datastoreAccess {
	external := c.ControlPlane.BackingStore.Etcd.External
	return datastoreAccess{external.Endpoint, external.TLS}
}

// decodeStrict decodes YAML and rejects unknown fields, including those that differ only in case.
func decodeStrict(text string, into any) error {
	var values map[string]any
	if err := yaml.Unmarshal([]byte(text), &values); err != nil {
		return err
	}
	return runtime.DefaultUnstructuredConverter.FromUnstructuredWithValidation(values, into, true)
}

// hostSample returns the content of a file in config/samples/hosts.
func hostSample(t *testing.T, name string) string {
	t.Helper()
	return readFile(t, "config", "samples", "hosts", name)
}

// addresses returns the keyspace addresses in a product's sample, for pods and for nodes.
func addresses(t *testing.T, product string) (pods, nodes string) {
	t.Helper()
	namespace := "default"
	if product == "vcluster" {
		namespace = product
	}
	o := parse(t, hostSample(t, product+".yaml"))["MetaStoreKeyspace "+namespace+"/"+product]
	if o == nil {
		t.Fatalf("%s.yaml has no keyspace %s/%s", product, namespace, product)
	}
	var k v1alpha1.MetaStoreKeyspace
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, &k); err != nil {
		t.Fatal(err)
	}
	cluster := &v1alpha1.MetaStoreCluster{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "tenants"}}
	if of := k.Spec.ClusterRef; of.Name != cluster.Name || cmp.Or(of.Namespace, namespace) != cluster.Namespace {
		t.Errorf("%s.yaml is for the cluster %+v", product, of)
	}
	name := resources.KeyspaceName(namespace, product)
	return resources.KeyspaceHost(cluster, name) + ":2379", name + ".stores.example.org:2379"
}

func TestHostSampleConfigurations(t *testing.T) {
	forPods := func(pods, _ string) string { return "https://" + pods }
	forNodes := func(_, nodes string) string { return "https://" + nodes }
	for _, c := range []struct {
		product, file, dir string
		endpoint           func(pods, nodes string) string
		into               configuration
		// field is a field name, and wrong is a plausible misspelling of it.
		field, wrong string
	}{
		{"kubeadm", "kubeadm_config.yaml", "/etc/kubernetes/store", forNodes, &kubeadmConfig{}, "caFile", "cafile"},
		{"k3s", "k3s_config.yaml", "/etc/rancher/k3s/store", forNodes, &k3sConfig{}, "datastore-cafile", "datastore-ca-file"},
		{"vcluster", "vcluster_values.yaml", "/store", forPods, &vclusterValues{}, "addVolumes", "addVolume"},
	} {
		text := hostSample(t, c.file)
		if err := decodeStrict(text, c.into); err != nil {
			t.Errorf("%s: %v", c.file, err)
		}
		want := datastoreAccess{c.endpoint(addresses(t, c.product)), tlsFiles{c.dir + "/ca.crt", c.dir + "/tls.crt", c.dir + "/tls.key"}}
		if got := c.into.access(); got != want {
			t.Errorf("%s has %+v, want %+v", c.file, got, want)
		}
		if err := decodeStrict(strings.Replace(text, c.field+":", c.wrong+":", 1), c.into); err == nil ||
			!strings.Contains(err.Error(), c.wrong) {
			t.Errorf("%s with the field %s: got %v", c.file, c.wrong, err)
		}
	}
}

// The kubeadm sample uses only fields that exist in kubeadm's own types.
func TestKubeadmSampleUsesKnownFields(t *testing.T) {
	known := strings.Split(readFile(t, "hack", "test", "install", "testdata", "kinds", "kubeadm-fields.txt"), "\n")
	var sample map[string]any
	if err := yaml.Unmarshal([]byte(hostSample(t, "kubeadm_config.yaml")), &sample); err != nil {
		t.Fatal(err)
	}
	if version := fmt.Sprint(sample["apiVersion"]); !strings.Contains(known[0], "/"+path.Base(version)+"/") {
		t.Errorf("the sample has the version %s, and the list says: %s", version, known[0])
	}
	for _, field := range fieldsOf("", sample) {
		if !slices.Contains(known, field) {
			t.Errorf("kubeadm has no field %s", field)
		}
	}
}

// fieldsOf returns the path and type of each value, in the format of hack/generate/foreigncrds.
func fieldsOf(prefix string, values map[string]any) (out []string) {
	for name, value := range values {
		switch value := value.(type) {
		case map[string]any:
			out = append(out, fieldsOf(prefix+name+".", value)...)
		case []any:
			for _, item := range value {
				out = append(out, fmt.Sprintf("%s%s []%T", prefix, name, item))
			}
		default:
			out = append(out, fmt.Sprintf("%s%s %T", prefix, name, value))
		}
	}
	return out
}

// The vcluster chart mounts the certificate files that its values refer to.
func TestVClusterMountsCertificates(t *testing.T) {
	var v vclusterValues
	if err := decodeStrict(hostSample(t, "vcluster_values.yaml"), &v); err != nil {
		t.Fatal(err)
	}
	volumes, mounts := v.ControlPlane.StatefulSet.Persistence.AddVolumes, v.ControlPlane.StatefulSet.Persistence.AddVolumeMounts
	if len(volumes) != 1 || volumes[0].Secret == nil || volumes[0].Secret.SecretName != "vcluster-keyspace" ||
		len(mounts) != 1 || mounts[0].Name != volumes[0].Name || mounts[0].MountPath != filepath.Dir(v.access().files.CAFile) {
		t.Errorf("volumes %+v, mounts %+v", volumes, mounts)
	}
}

func TestKamajiDataStoreSample(t *testing.T) {
	store := parse(t, hostSample(t, "kamaji_datastore.yaml"))["DataStore /kamaji"]
	if store == nil {
		t.Fatal("there is no DataStore")
	}
	pods, _ := addresses(t, "kamaji")
	if got, _, _ := unstructured.NestedStringSlice(store.Object, "spec", "endpoints"); !slices.Equal(got, []string{pods}) {
		t.Errorf("the endpoints are %v, want %s", got, pods)
	}
	for _, c := range []struct{ pair, part, key string }{
		{"certificateAuthority", "certificate", "ca.crt"}, {"certificateAuthority", "privateKey", "ca.key"},
		{"clientCertificate", "certificate", "tls.crt"}, {"clientCertificate", "privateKey", "tls.key"},
	} {
		got, _, _ := unstructured.NestedStringMap(store.Object, "spec", "tlsConfig", c.pair, c.part, "secretReference")
		if want := map[string]string{"namespace": "default", "name": "kamaji-keyspace", "keyPath": c.key}; !maps.Equal(got, want) {
			t.Errorf("%s.%s is %v, want %v", c.pair, c.part, got, want)
		}
	}
}

// Nodes reach the members through a dedicated Service.
func TestNodeServiceRoutesToMembers(t *testing.T) {
	service := parse(t, hostSample(t, "nodes.yaml"))["Service default/tenants-nodes"]
	if service == nil {
		t.Fatal("there is no Service")
	}
	selector, _, _ := unstructured.NestedStringMap(service.Object, "spec", "selector")
	labels := resources.CommonLabels("tenants")
	for label, value := range selector {
		if labels[label] != value {
			t.Errorf("members have %s=%s, and the Service selects %s", label, labels[label], value)
		}
	}
	if len(selector) < 3 {
		t.Errorf("the Service selects by %v only", selector)
	}
}

// hostsDocCommand returns the command in docs/operate/hosted-control-planes.md that contains text.
func hostsDocCommand(t *testing.T, text string) string {
	t.Helper()
	commands := commandsOf(readFile(t, "docs", "operate", "hosted-control-planes.md"))
	i := slices.IndexFunc(commands, func(c string) bool { return strings.Contains(c, text) })
	if i < 0 {
		t.Fatalf("docs/operate/hosted-control-planes.md has no command with %s", text)
	}
	return commands[i]
}

// A control plane's token grants administrator access, so tokens must not be shared.
func TestControlPlaneTokensAreUnique(t *testing.T) {
	manifest, _, _ := strings.Cut(hostsDocCommand(t, "keyspace_apiserver.yaml"), "|")
	seen := map[string]bool{}
	for range 2 {
		cmd := exec.CommandContext(t.Context(), "bash", "-c", manifest)
		cmd.Dir = root
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%s: %v", manifest, err)
		}
		tokens, _, _ := unstructured.NestedString(parse(t, string(out))["Secret /blue-tokens"].Object, "stringData", "tokens.csv")
		token, user, _ := strings.Cut(strings.TrimSpace(tokens), ",")
		if len(token) < 32 || seen[token] || user != "admin,admin,system:masters" {
			t.Errorf("the tokens are %q", tokens)
		}
		seen[token] = true
	}
}

// A keyspace's CA key can issue client certificates, and a control plane needs only its own certificate.
func TestControlPlanesDoNotMountTheCAKey(t *testing.T) {
	var apiServer appsv1.Deployment
	sample := parse(t, readFile(t, "config", "samples", "keyspace_apiserver.yaml"))["Deployment /blue"]
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(sample.Object, &apiServer); err != nil {
		t.Fatal(err)
	}
	var vcluster vclusterValues
	if err := decodeStrict(hostSample(t, "vcluster_values.yaml"), &vcluster); err != nil {
		t.Fatal(err)
	}
	pod := apiServer.Spec.Template.Spec
	want := []corev1.KeyToPath{{Key: "ca.crt", Path: "ca.crt"}, {Key: "tls.crt", Path: "tls.crt"}, {Key: "tls.key", Path: "tls.key"}}
	for _, store := range []corev1.Volume{pod.Volumes[0], vcluster.ControlPlane.StatefulSet.Persistence.AddVolumes[0]} {
		if !slices.Equal(store.Secret.Items, want) {
			t.Errorf("of Secret %s, the keys %v are mounted, want %v", store.Secret.SecretName, store.Secret.Items, want)
		}
	}
	if command := pod.Containers[0].Command; !slices.Contains(command, "--service-account-signing-key-file=/service-account/sa.key") {
		t.Errorf("the API server has no signing key of its own: %v", command)
	}
}

// The multi-tenant cluster still accepts its own namespace after it also allows a vcluster's namespace.
func TestTheClusterAllowsBothNamespaces(t *testing.T) {
	_, patch, _ := strings.Cut(hostsDocCommand(t, "allowedNamespaces"), " -p ")
	cluster := v1alpha1.MetaStoreCluster{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "tenants"}}
	if err := yaml.UnmarshalStrict([]byte(strings.Trim(patch, "'")), &cluster); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{"default": true, "vcluster": true, "another": false} {
		namespace := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{corev1.LabelMetadataName: name}}}
		if got := resources.AllowsNamespace(&cluster, namespace); got != want {
			t.Errorf("the cluster serves the namespace %s: %v", name, got)
		}
	}
}

// TestKubeadmAcceptsSample validates the sample with kubeadm, if that is installed.
func TestKubeadmAcceptsSample(t *testing.T) {
	kubeadm, err := exec.LookPath("kubeadm")
	if err != nil {
		t.Skip("kubeadm is not installed; TestKubeadmSampleUsesKnownFields checks the same fields")
	}
	version, err := exec.Command(kubeadm, "version", "--output=short").Output()
	if err != nil {
		t.Fatal(err)
	}
	// Without a version, kubeadm would look up the latest one on the internet.
	text := hostSample(t, "kubeadm_config.yaml") + "kubernetesVersion: " + string(version)
	for _, c := range []struct{ text, want string }{
		{text, "ok"}, {strings.Replace(text, "caFile", "cafile", 1), `unknown field "etcd.external.cafile"`},
	} {
		file := filepath.Join(t.TempDir(), "config.yaml")
		if err := os.WriteFile(file, []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		out, err := exec.Command(kubeadm, "config", "validate", "--config", file).CombinedOutput()
		if !strings.Contains(string(out), c.want) || (err == nil) != (c.want == "ok") {
			t.Errorf("want %q, got %v: %s", c.want, err, out)
		}
	}
}
