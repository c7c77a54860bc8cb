package e2e

import (
	"archive/zip"
	"context"
	"encoding/base64"
	"io/fs"
	"path/filepath"
	"regexp"
	"strings"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
)

var _ = Describe("The plugin", func() {
	var (
		namespace string
		t         *terminal
	)
	BeforeEach(func(ctx context.Context) {
		namespace = env.createNamespace(ctx)
		t = openTerminal(ctx, namespace)
	})
	JustAfterEach(func(ctx context.Context) { env.collectOnFailure(ctx, namespace) })

	It("shows the cluster from docs/quickstart.md, created by the operator of the release manifest", func(ctx context.Context) {
		c := t.followTutorial(ctx)
		t.awaitStatus(ctx, `Leader +store-\d`, `Data .* of 2.0 GiB`, `Alarms +none`, `(?m)^store-\d +Leader +0 `)
		Expect(t.run(ctx, "kubectl metastore members")).
			To(MatchRegexp(`store-2 .* %s .* %s +\d+ +ready`, c.memberIDs(ctx)["store-2"], c.pod(ctx, 2).Spec.NodeName))
		Expect(t.run(ctx, "kubectl metastore logs --tail=2")).To(MatchRegexp(`^(store-\d \{.*\}\n){6}$`))
		t.run(ctx, "kubectl metastore logs --operator --tail=-1 | grep --count "+namespace)
		out, err := t.try(ctx, "kubectl metastore ctl -- lease revoke 1")
		Expect(err).To(HaveOccurred())
		Expect(out).To(ContainSubstring("lease not found"))

		By("following a member's log across a pod restart")
		t.run(ctx, "kubectl metastore logs --member=store-1 --tail=1 --follow >followed 2>&1 & echo $! >pid")
		DeferCleanup(func(ctx context.Context) { t.run(ctx, `kill "$(cat pid)"`) })
		followed := func(ctx context.Context) (string, error) { return t.try(ctx, "cat followed || true") }
		Eventually(followed).WithContext(ctx).WithTimeout(progressTimeout).Should(HavePrefix("store-1 "))
		c.replacePod(ctx, 1)
		first := t.run(ctx, "kubectl logs store-1 | sed -n 1p")
		Eventually(followed).WithContext(ctx).WithTimeout(progressTimeout).
			Should(MatchRegexp(`(?s)received signal; shutting down.*store-1 %s`, regexp.QuoteMeta(first)))
	}, NodeTimeout(2*readyTimeout))

	It("manages a cluster with TLS, authentication and keyspaces, and leaks no secrets", func(ctx context.Context) {
		const password, token, key, value = "swordfish\n", "token-of-an-agent", "confidential-key", "confidential-value"
		c := &cluster{env: env, key: client.ObjectKey{Namespace: namespace}}
		c.writePassword(ctx, password)
		c = createCluster(ctx, namespace, "guarded", v1alpha1.EngineRocksDB, 1, withKeyspacesAndTLS,
			func(object *v1alpha1.MetaStoreCluster) {
				object.Spec.Auth = &v1alpha1.AuthSpec{RootCredentialsSecretRef: v1alpha1.SecretRef{Name: "root"}}
				object.Spec.PodTemplate = &v1alpha1.PodTemplateOverlay{
					Metadata: &v1alpha1.PodMetadata{Annotations: map[string]string{"example.org/agent": token}},
				}
			})
		blue := c.openKeyspace(ctx, c.createKeyspace(ctx, "blue", v1alpha1.MetaStoreKeyspaceSpec{Quota: new(resource.MustParse("4Mi"))}))
		c.awaitAuthReady(ctx)
		t.awaitStatus(ctx, `Certificates .*client expires in \d+d`, `Keyspaces +1 of 1 are Ready`)

		By("running commands as root")
		t.run(ctx, "printf "+value+" | kubectl metastore ctl --stdin -- put "+key)
		Expect(t.run(ctx, "kubectl metastore ctl -- get "+key+" --print-value-only")).To(Equal(value + "\n"))
		out, err := t.try(ctx, "kubectl metastore ctl -- --user=root:wrong get "+key)
		Expect(err).To(HaveOccurred())
		Expect(out).To(ContainSubstring("authentication failed"))

		By("backing up a keyspace, raising its quota, and restoring it")
		_, err = blue.Put(ctx, key, value)
		Expect(err).NotTo(HaveOccurred())
		Expect(t.run(ctx, "kubectl metastore keyspaces")).To(MatchRegexp(`%s/blue +\S+ +1 +1 +2 .* of 4.0 MiB .*Ready`, namespace))
		backup := regexp.MustCompile(`Backup (\S+) is complete`).
			FindStringSubmatch(t.run(ctx, "kubectl metastore backup --keyspace=blue --claim=backups --claim-size=1Gi"))
		Expect(backup).To(HaveLen(2))
		fillQuota(ctx, blue, 4<<20)
		t.followAdvice(ctx, "grow", "keyspace "+namespace+"/blue")
		t.run(ctx, "kubectl metastore restore --keyspace=blue --yes --backup="+backup[1])
		keys, _ := readKeys(ctx, blue, "")
		Expect(keys).To(Equal(map[string]string{key: value}))

		By("writing a support bundle")
		Eventually(func(ctx context.Context) (string, error) { // a pod that is deleted meanwhile would be reported as missing
			return t.try(ctx, "kubectl get pods --selector=app.kubernetes.io/component!=member --output=name")
		}).WithContext(ctx).WithTimeout(readyTimeout).ShouldNot(ContainSubstring("pod/"))
		t.run(ctx, "kubectl metastore support-bundle --output=bundle.zip")
		files := unzip(filepath.Join(t.dir, "bundle.zip"))
		Expect(files).NotTo(HaveKey("missing.txt"), files["missing.txt"])
		for name, content := range map[string]string{
			"status.txt":               "Ready",
			"versions/kubernetes.json": "gitVersion",
			"member/keyspaces.txt":     "blue",
			"member/guarded-0.txt":     "RaftTerm",
			"objects/persistentvolumeclaims/" + namespace + "/backups.yaml": "Bound",
			"member/upgrade.txt":                                                "level",
			"events/" + namespace + ".txt":                                      "Pod/guarded-0",
			"objects/metastoreclusters/" + namespace + "/guarded.yaml":          "example.org/agent",
			"objects/configmaps/" + namespace + "/guarded-members.yaml":         "quota-backend-bytes",
			"objects/metastorebackups/" + namespace + "/" + backup[1] + ".yaml": "Complete",
			"objects/nodes/" + c.pod(ctx, 0).Spec.NodeName + ".yaml":            "kubeletVersion",
			"logs/" + namespace + "/guarded-0.log":                              `"level":"info"`,
			"metrics/" + namespace + "/guarded-0.txt":                           "etcd_server_has_leader 1",
		} {
			Expect(files[name]).To(ContainSubstring(content), name)
		}
		Expect(files).To(HaveKey(HavePrefix("logs/" + env.operator.Namespace + "/")))
		Expect(files).To(HaveKey(HavePrefix("metrics/" + env.operator.Namespace + "/")))
		hidden := []string{"swordfish", token, key, value, "PRIVATE KEY"}
		var secrets corev1.SecretList
		Expect(env.client.List(ctx, &secrets, client.InNamespace(namespace))).To(Succeed())
		for _, s := range secrets.Items {
			for _, data := range s.Data {
				hidden = append(hidden, base64.StdEncoding.EncodeToString(data))
				if lines := strings.Split(string(data), "\n"); len(lines) > 2 { // a line of PEM
					hidden = append(hidden, lines[1])
				}
			}
		}
		for name, content := range files {
			for _, secret := range hidden {
				Expect(secret != "" && strings.Contains(content, secret)).To(BeFalse(), "%s has %s", name, secret)
			}
		}
	}, NodeTimeout(2*readyTimeout))
})

// unzip returns the contents of a zip archive by file name.
func unzip(file string) map[string]string {
	GinkgoHelper()
	archive, err := zip.OpenReader(file)
	Expect(err).NotTo(HaveOccurred())
	defer archive.Close()
	files := map[string]string{}
	for _, f := range archive.File {
		content, err := fs.ReadFile(archive, f.Name)
		Expect(err).NotTo(HaveOccurred())
		files[f.Name] = string(content)
	}
	return files
}
