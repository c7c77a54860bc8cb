package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/encoding/protowire"

	"metastore.io/metastore/server/backup/history"
	"metastore.io/metastore/server/backup/keyrecovery"
)

// recoveryFixture is a member whose keys below /registry/ look like those of kube-apiserver.
type recoveryFixture struct {
	t      *testing.T
	client *clientv3.Client
}

func newRecoveryFixture(t *testing.T) recoveryFixture {
	t.Parallel()
	_, client := startMember(t, 0)
	f := recoveryFixture{t, client}
	f.put("namespaces/shop", object("ns"))
	f.setControllerManager("first")
	return f
}

func field(number protowire.Number, parts ...string) string {
	return string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), strings.Join(parts, "")))
}

func numberField(number protowire.Number, value uint64) string {
	return string(protowire.AppendVarint(protowire.AppendTag(nil, number, protowire.VarintType), value))
}

// object encodes an object with more fields of its metadata. The arguments of withSpec are fields of the spec.
func object(uid string, metadata ...string) string { return withSpec(uid, strings.Join(metadata, "")) }

func withSpec(uid, metadata string, spec ...string) string {
	return "k8s\x00" + field(2, field(1, field(5, uid), metadata), field(2, spec...))
}

var terminating = field(9, numberField(1, 1))

func ownedBy(name, uid string) string {
	return field(13, field(1, "Kind"), field(3, name), field(4, uid))
}

func volume(claimUID, policy string) string {
	return withSpec("pv", "", field(4, field(2, "shop"), field(3, "data"), field(4, claimUID)), field(5, policy))
}

func (f recoveryFixture) put(key, value string, options ...clientv3.OpOption) int64 {
	f.t.Helper()
	r, err := f.client.Put(f.t.Context(), "/registry/"+key, value, options...)
	must(f.t)(nil, err)
	return r.Header.Revision
}

func (f recoveryFixture) delete(keys ...string) {
	for _, key := range keys {
		must(f.t)(f.client.Delete(f.t.Context(), "/registry/"+key))
	}
}

func (f recoveryFixture) value(key string) string {
	kv, err := history.Live{Client: f.client}.Current(f.t.Context(), "/registry/"+key)
	must(f.t)(nil, err)
	return string(kv.GetValue())
}

const controllerManagerLease = "leases/kube-system/kube-controller-manager"

func (f recoveryFixture) setControllerManager(holder string) {
	f.put(controllerManagerLease, withSpec("lease", "", field(1, holder), numberField(2, 1)))
}

// runControllerManager renews the Lease until stop is called.
func (f recoveryFixture) runControllerManager(holder string) (stop func()) {
	f.setControllerManager(holder)
	ctx, cancel := context.WithCancel(f.t.Context())
	var renewing sync.WaitGroup
	lease := withSpec("lease", "", field(1, holder), numberField(2, 60))
	f.put(controllerManagerLease, lease)
	renewing.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
			_, _ = f.client.Put(f.t.Context(), "/registry/"+controllerManagerLease, lease)
		}
	})
	return func() {
		cancel()
		renewing.Wait()
		f.setControllerManager(holder)
	}
}

// plan selects a prefix, or the namespace shop if the prefix is empty.
func (f recoveryFixture) plan(prefix string, changes ...func(*keyrecovery.Options)) *keyrecovery.Plan {
	f.t.Helper()
	live := history.Live{Client: f.client}
	o := keyrecovery.Options{Source: live, Live: live, Root: "/registry/", Namespace: "shop"}
	if prefix != "" {
		o.Namespace = ""
		o.Selector = history.Selector{HasPrefix: true, Prefix: "/registry/" + prefix}
	}
	for _, change := range changes {
		change(&o)
	}
	p, err := keyrecovery.NewPlan(f.t.Context(), o)
	must(f.t)(nil, err)
	return p
}

func rollBackTo(revision int64) func(*keyrecovery.Options) {
	return func(o *keyrecovery.Options) {
		o.Until.Revision = revision
		o.Overwrite = true
	}
}

func (f recoveryFixture) apply(p *keyrecovery.Plan, record io.Writer) error {
	return p.Apply(f.t.Context(), &keyrecovery.Record{Writer: record, Sync: func() error { return nil }})
}

// want checks that the plan, as text, has these fragments in this order.
func (f recoveryFixture) want(p *keyrecovery.Plan, fragments ...string) {
	f.t.Helper()
	var lines []string
	for _, i := range p.Items {
		lines = append(lines, fmt.Sprintf("%s %s: %s", i.Action, strings.TrimPrefix(i.Key, "/registry/"), i.Reason))
	}
	text := strings.Join(slices.Concat(lines, p.Warnings, p.Blockers), "\n")
	rest := text
	for _, fragment := range fragments {
		var found bool
		if _, rest, found = strings.Cut(rest, fragment); !found {
			f.t.Fatalf("the plan lacks %q at its place:\n%s", fragment, text)
		}
	}
}

func TestRecoverNamespaceFollowsTheRecipe(t *testing.T) {
	f := newRecoveryFixture(t)
	lease, err := f.client.Grant(t.Context(), 1000)
	must(t)(nil, err)
	f.put("events/shop/e", object("e"), clientv3.WithLease(lease.ID))
	f.put("configmaps/shop/early", object("early"))
	f.delete("configmaps/shop/early")
	f.put("configmaps/other/shop", object("foreign"))
	f.put("secrets/other/s", "k8s:enc:aescbc:v1:key1:other")
	f.put(kubeCRD, `{"metadata":{"uid":"crd"}}`)
	objects := map[string]string{
		"secrets/shop/s":             "k8s:enc:aescbc:v1:key1:data",
		"controllerrevisions/shop/a": object("revision", ownedBy("web", "rs")),
		"replicasets/shop/web":       object("rs", ownedBy("web", "deployment")),
		"example.org/zoos/shop/web":  `{"metadata":{"uid":"deployment"}}`,
		"pods/shop/bare":             object("pod"),
		"endpointslices/shop/web":    object("slice", ownedBy("web", "rs")),
		"jobs/shop/leaving":          object("job", terminating),
	}
	for key, value := range objects {
		f.put(key, value)
	}
	f.put("namespaces/shop", object("ns", terminating))
	f.put("replicasets/shop/web", object("rs", terminating))
	for key := range objects {
		f.delete(key)
	}
	f.delete("events/shop/e", "configmaps/other/shop")
	f.want(f.plan(""), "refuse replicasets/shop/web: its namespace is missing or terminating",
		"refuse namespaces/shop: it is being deleted; to rescue it, stop kube-controller-manager now")

	f.delete("namespaces/shop")
	f.setControllerManager("second")
	p := f.plan("")
	f.want(p, "create example.org/zoos/shop/web", "create replicasets/shop/web", "create controllerrevisions/shop/a",
		"create secrets/shop/s", "create namespaces/shop", "configmaps/shop/early at revision", "pod shop/bare cannot come back")
	must(t)(nil, f.apply(p, io.Discard))
	if n := p.Count(keyrecovery.Create); n != 5 || p.Count(keyrecovery.Skip) != 4 {
		t.Errorf("%d keys are created and %d skipped", n, p.Count(keyrecovery.Skip))
	}
	if f.value("replicasets/shop/web") != objects["replicasets/shop/web"] || f.value("namespaces/shop") != object("ns") {
		t.Error("a terminating value was recovered")
	}
}

const kubeCRD = "apiextensions.k8s.io/customresourcedefinitions/zoos.example.org"

func TestRecoverWaitsForTheControllerManager(t *testing.T) {
	f := newRecoveryFixture(t)
	before := f.put("configmaps/shop/a", object("a"))
	f.delete("configmaps/shop/a")
	stop := f.runControllerManager("first")
	p := f.plan("configmaps/")
	f.want(p, "has run since the deletion")
	if err := f.apply(p, io.Discard); !errors.Is(err, keyrecovery.ErrBlocked) || f.value("configmaps/shop/a") != "" {
		t.Errorf("a blocked plan ends with %v", err)
	}
	stop()
	if p := f.plan("configmaps/"); len(p.Blockers) > 0 {
		t.Errorf("a stopped controller manager blocks: %v", p.Blockers)
	}

	stop = f.runControllerManager("second")
	if p := f.plan("configmaps/"); len(p.Blockers) > 0 {
		t.Errorf("a restarted controller manager blocks: %v", p.Blockers)
	}
	f.put("configmaps/shop/a", object("a", terminating))
	f.want(f.plan("configmaps/", rollBackTo(before)), "overwrite configmaps/shop/a", "stop it on all nodes")
	stop()

	f.put("configmaps/shop/a", object("a"))
	f.delete(controllerManagerLease, "configmaps/shop/a")
	f.want(f.plan("configmaps/"), "--controller-manager-stopped")
	must(t)(nil, f.apply(f.plan("configmaps/", func(o *keyrecovery.Options) { o.ControllerManagerStopped = true }), io.Discard))
}

func TestRecoverRefusesWhatKubernetesWouldDelete(t *testing.T) {
	f := newRecoveryFixture(t)
	f.put("deployments/shop/web", object("recreated"))
	f.put("replicasets/shop/web-1", object("rs", ownedBy("web", "old")))
	f.put("replicasets/shop/child", object("child", ownedBy("web-1", "rs")))
	f.put("example.org/zoos/shop/z", "\xd9\xd9\xf7\xa1\x48metadata\xa1\x43uid\x41z") // CBOR
	f.delete("replicasets/shop/web-1", "replicasets/shop/child", "example.org/zoos/shop/z")
	p := f.plan("replicasets/")
	f.want(p, "refuse replicasets/shop/child: its owner Kind web-1")
	f.want(p, "refuse replicasets/shop/web-1: its owner Kind web is missing or was recreated")
	f.want(f.plan("example.org/"), "refuse example.org/zoos/shop/z: its CRD is missing")
	f.want(f.plan("replicasets/", func(o *keyrecovery.Options) { o.Root = "/other/" }), "set --kubernetes-root")
}

func TestRecoverProtectsVolumes(t *testing.T) {
	f := newRecoveryFixture(t)
	f.put("persistentvolumeclaims/shop/data", withSpec("claim", "", field(3, "v")))
	before := f.put("persistentvolumes/v", volume("claim", "Delete"))
	f.put("persistentvolumes/v", volume("claim", "Retain"))
	f.delete("persistentvolumeclaims/shop/data")
	f.setControllerManager("")
	f.want(f.plan("persistentvolume", rollBackTo(before)), "refuse persistentvolumes/v: the PV would lose its reclaim policy")
	if p := f.plan("persistentvolumeclaims/"); len(p.Warnings) > 0 {
		t.Errorf("a retained volume causes %q", p.Warnings)
	}
	f.put("persistentvolumes/v", volume("another", "Retain"))
	f.want(f.plan("persistentvolumeclaims/"), "cannot come back", "belongs to another PVC")
	f.want(f.plan("persistentvolume", rollBackTo(before)), "refuse persistentvolumes/v: the PV is now bound to PVC shop/data")
	f.delete("persistentvolumes/v")
	f.want(f.plan("persistentvolumes/", rollBackTo(before)), "refuse persistentvolumes/v: its PVC shop/data is absent")
	f.want(f.plan("persistentvolume", rollBackTo(before)), "create persistentvolumeclaims/shop/data", "create persistentvolumes/v")
	f.want(f.plan("persistentvolumeclaims/"), "cannot come back", "PV v was deleted")
}

func TestRecoverProtectsVolumesOfLivePVCs(t *testing.T) {
	f := newRecoveryFixture(t)
	const pvc = "persistentvolumeclaims/shop/data"
	f.put(pvc, withSpec("old", "", field(3, "v")))
	f.delete(pvc)
	f.put(pvc, withSpec("new", "", field(3, "w")))
	f.put("persistentvolumes/w", volume("new", "Delete"))
	overwrite := func(o *keyrecovery.Options) { o.Overwrite = true }
	f.want(f.plan(pvc), "refuse "+pvc+": another object has taken its name")
	f.want(f.plan(pvc, overwrite), "refuse "+pvc+": Kubernetes would delete PV w", "kubectl patch pv w")
	f.put("persistentvolumes/w", volume("new", "Retain"))
	f.want(f.plan(pvc, overwrite), "overwrite "+pvc+": it replaces another object", "--since limits that")

	f.put("persistentvolumes/w", volume("new", "Delete"))
	f.put("namespaces/shop", object("ns", terminating))
	f.want(f.plan(""), "PVC shop/data is being deleted", "kubectl patch pv w")
}

func TestRecoverNeedsStoppedControllersForSeveralVisibleObjects(t *testing.T) {
	f := newRecoveryFixture(t)
	keys := []string{"statefulsets/shop/db", "persistentvolumeclaims/shop/data"}
	for _, key := range keys {
		f.put(key, object(key))
	}
	before := f.put("apiregistration.k8s.io/apiservices/v1.example.org",
		`{"metadata":{"uid":"a","labels":{"kube-aggregator.kubernetes.io/automanaged":"true"}}}`)
	f.delete(append(keys, "apiregistration.k8s.io/apiservices/v1.example.org")...)
	f.want(f.plan("apiregistration"), "skip apiregistration.k8s.io/apiservices/v1.example.org")

	// A new controller manager takes the Lease only after it has expired.
	const leaseSeconds = 3
	f.put(controllerManagerLease, withSpec("lease", "", field(1, "first"), numberField(2, leaseSeconds)))
	var waitingSince time.Time
	takesOverLate := func(o *keyrecovery.Options) {
		o.Until.Revision = before
		o.Progress = func(format string, _ ...any) {
			switch {
			case !strings.Contains(format, "has stopped"):
			case waitingSince.IsZero():
				waitingSince = time.Now()
			case time.Since(waitingSince) > leaseSeconds*time.Second:
				f.setControllerManager("second")
			}
		}
	}
	f.want(f.plan("", takesOverLate), "create persistentvolumeclaims/shop/data", "create statefulsets/shop/db", "stop it on all nodes")
}

func TestRecoverFindsNamespaceThatWasRecreatedInAGap(t *testing.T) {
	t.Parallel()
	dest := t.TempDir()
	endpoint, client := startMember(t, 0)
	f := recoveryFixture{t, client}
	f.put("namespaces/shop", object("old"))
	f.put("configmaps/shop/a", object("a"))
	options := archiverOptions(dest, ClusterConnection{Endpoints: []string{endpoint}})
	archiver := startArchiver(t, options)
	archiver.flushedPoint()
	archive := func(o *keyrecovery.Options) {
		o.Source = openHistory(t, dest, "all", "")
		o.ControllerManagerStopped = true
	}
	f.delete("configmaps/shop/a", "namespaces/shop")
	revision := f.put("namespaces/shop", object("new"))

	p := f.plan("", archive, func(o *keyrecovery.Options) { o.Now = archiver.NewestRecoveryPointTime.Add(time.Hour) })
	f.want(p, "refuse namespaces/shop: another object has taken its name")
	if gaps := p.Coverage.Gaps; len(gaps) != 1 || gaps[0].To.IsSet() {
		t.Errorf("an archive that has stalled has the gaps %v", gaps)
	}

	archiver.nextPoint() // the member delays a compaction for an archiver that lags
	must(t)(client.Compact(t.Context(), revision, clientv3.WithCompactPhysical()))
	archiver.start(options)
	archiver.flushedPoint()
	p = f.plan("", archive)
	f.want(p, "create configmaps/shop/a", "refuse namespaces/shop: another object has taken its name", "deleted in a gap")

	live := history.Live{Client: client}
	_, err := keyrecovery.NewPlan(t.Context(), keyrecovery.Options{Source: live, Live: live, Root: "/registry/", Namespace: "shop"})
	if err == nil || !strings.Contains(err.Error(), "shows no deletion of namespace shop") {
		t.Errorf("a compacted deletion gives %v", err)
	}
}

func TestRecoverChecksEncryptionKeysAndAddresses(t *testing.T) {
	f := newRecoveryFixture(t)
	service := withSpec("s", "", field(18, "10.0.0.5"), field(1, numberField(5, 30080)))
	f.put("secrets/shop/old", "k8s:enc:aescbc:v1:retired:data")
	f.put("secrets/shop/new", "k8s:enc:aescbc:v1:current:data")
	f.put("services/specs/shop/web", service)
	f.delete("secrets/shop/old", "services/specs/shop/web")
	f.put("services/specs/other/web", service)
	f.setControllerManager("")
	f.want(f.plan("secrets/"), "refuse secrets/shop/old: no live value is encrypted with k8s:enc:aescbc:v1:retired:")
	f.want(f.plan("secrets/", func(o *keyrecovery.Options) { o.AllowUnknownEncryptionKey = true }), "create secrets/shop/old")
	f.want(f.plan("services/"), "has ClusterIP 10.0.0.5, which /registry/services/specs/other/web has taken", "NodePort 30080")
}

func TestRecoverKeepsConcurrentChangesAndLeases(t *testing.T) {
	f := newRecoveryFixture(t)
	lease, err := f.client.Grant(t.Context(), 1000)
	must(t)(nil, err)
	f.put("x-created", "old")
	f.put("x-changed", "old")
	before := f.put("x-leased", "old")
	f.delete("x-created")
	f.put("x-changed", "new")
	f.put("x-leased", "new", clientv3.WithLease(lease.ID))
	p := f.plan("x-", rollBackTo(before))
	f.put("x-created", "concurrent")
	f.put("x-changed", "concurrent")
	var record bytes.Buffer
	must(t)(nil, f.apply(p, &record))
	if got := f.value("x-created") + " " + f.value("x-changed") + " " + f.value("x-leased"); got != "concurrent concurrent old" {
		t.Errorf("the values are %s", got)
	}
	if want := read(t, "keyrecovery/testdata/record1.jsonl"); record.String() != string(want) {
		t.Errorf("the record is\n%swant\n%s", &record, want)
	}
	must(t)(f.client.Revoke(t.Context(), lease.ID))
	if f.value("x-leased") != "" {
		t.Error("the leased key has become permanent")
	}
	f.want(f.plan("x-leased"), "skip x-leased: the key had a lease")
}
