package controllertest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"slices"
	"strings"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/client-go/rest"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/apiutil"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/operator/sanitize"
)

var _ = Describe("Extreme values", func() {
	// The API server validates each value in a dry run. If it accepts the value, the reconcilers see the
	// resulting object in place of the stored one, and their writes are dry runs too.
	// The spec takes minutes, so it starts first.
	It("in any CRD field are rejected, or reconciled without affecting other objects", SpecPriority(1), func(ctx SpecContext) {
		const maxQuotaBytes = 1 << 20
		f := &keyspaceFixture{fixture: newFixture(ctx), address: freeport.On("127.0.0.1")}
		f.realMember = f.address
		f.bootstrap(1, withKeyspaces, func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Keyspaces.Limits = &v1alpha1.KeyspaceLimits{Quota: resource.NewQuantity(maxQuotaBytes, resource.BinarySI)}
		})
		f.startMember()
		f.createOneOfEachKind()

		mgr := newManager(withFrozenAPI(operatorConfig), f.namespace)
		startManager(mgr)
		Expect(mgr.GetCache().WaitForCacheSync(ctx)).To(BeTrue())
		var variant client.Object
		cached := variantClient{client.NewDryRunClient(mgr.GetClient()), mgr.GetClient(), &variant}
		live := variantClient{nil, mgr.GetAPIReader(), &variant}
		clusters := f.reconciler(cached, live, f.fake)
		backupReconciler, schedules := (&backupFixture{fixture: f.fixture}).reconcilers(cached, live)

		for _, kind := range []struct {
			stored     client.Object
			reconciler reconcile.Reconciler
		}{
			{f.keyspace("blue"), f.keyspaceReconciler(cached, live)},
			{f.fetch("b", &v1alpha1.MetaStoreBackup{}), backupReconciler},
			{f.fetch("s", &v1alpha1.MetaStoreBackupSchedule{}), schedules},
			{f.getRestore(), f.restoreReconciler(cached, live)},
			{f.cluster(), clusters},
		} {
			forEachAcceptedVariant(ctx, kind.stored, func(o client.Object, what string) {
				variant = o
				defer func() { Expect(recover()).To(BeNil(), what) }()
				// The reconcile is allowed to fail for the object with the extreme value.
				_, _ = kind.reconciler.Reconcile(ctx, reconcile.Request{NamespacedName: client.ObjectKeyFromObject(o)})
				if kind.reconciler == clusters {
					return
				}
				_, err := clusters.Reconcile(ctx, reconcile.Request{NamespacedName: f.key()})
				Expect(err).NotTo(HaveOccurred(), what)
				if _, ok := o.(*v1alpha1.MetaStoreKeyspace); ok {
					Expect(f.serverKeyspace("blue")).To(HaveField("Settings.QuotaBytes", BeEquivalentTo(maxQuotaBytes)), what)
				}
			})
		}
	})

	It("that an older CRD accepted are reported, and break neither lists nor the backup", func(ctx SpecContext) {
		// The current CRDs reject the value, so it is injected into the API server's responses.
		config := rest.CopyConfig(operatorConfig)
		config.Wrap(func(next http.RoundTripper) http.RoundTripper { return replaceInResponses{next, `"123m"`, `"1e0.5"`} })
		c, err := client.New(sanitize.WrapRESTConfig(config), client.Options{Scheme: scheme, Mapper: kube.RESTMapper()})
		Expect(err).NotTo(HaveOccurred())
		resources := &v1alpha1.MemberResources{Requests: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("123m")}}
		const message = `spec.resources.requests.cpu is "1e0.5", but must be a quantity`

		f := newBackupFixture(ctx)
		f.createAvailableCluster(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Resources = resources })
		b := f.createBackup("odd", func(s *v1alpha1.MetaStoreBackupSpec) { s.Resources = resources })
		r, _ := f.reconcilers(c, c)
		Eventually(func(g Gomega) {
			g.Expect(r.Reconcile(ctx, reconcile.Request{NamespacedName: client.ObjectKeyFromObject(b)})).Error().NotTo(HaveOccurred())
			g.Expect(f.fetch("odd", b)).To(HaveField("Status.CompletedAt", Not(BeNil())))
		}).WithTimeout(waitTimeout).Should(Succeed())
		Expect(b.Status.Artifact).NotTo(BeNil())
		Expect(b.Annotations).To(And(HaveLen(1), HaveKey("metastore.io/origin")))
		Expect(b.Spec.Resources.Requests.Cpu().String()).To(Equal("123m"), "the stored object must not change")
		Expect(f.events.all()).To(ContainElement(HavePrefix("Warning Decode InvalidValue: " + message)))

		Expect(f.reconciler(c, c, f.fake).Reconcile(ctx, reconcile.Request{NamespacedName: f.key()})).Error().NotTo(HaveOccurred())
		Expect(conditionOf(f.cluster().Status.Conditions, v1alpha1.ConditionConfigValid)).To(HavePrefix("False ConfigInvalid: " + message))
	})
})

// replaceInResponses replaces a text in the body of each response. It does not support watches.
type replaceInResponses struct {
	next     http.RoundTripper
	from, to string
}

func (r replaceInResponses) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := r.next.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	replaced := *resp
	replaced.Body = io.NopCloser(strings.NewReader(strings.ReplaceAll(string(body), r.from, r.to)))
	return &replaced, err
}

// createOneOfEachKind adds a ready keyspace, and a backup, a schedule and a restore that have not started.
func (f *keyspaceFixture) createOneOfEachKind() {
	GinkgoHelper()
	stop := f.startOperator()
	f.startKeyspaceController()
	f.createKeyspace("blue")
	f.awaitKeyspace("blue")
	f.awaitReady()
	f.stopKeyspaceController()
	stop()
	f.createRestore(v1alpha1.RestoreInPlace)
	b := (&backupFixture{fixture: f.fixture}).createBackup("b")
	s := &v1alpha1.MetaStoreBackupSchedule{}
	s.Namespace, s.Name = f.namespace, "s"
	s.Spec.Schedule, s.Spec.Template.Spec = "* * * * *", b.Spec
	s.Spec.Template.Spec.DeletionPolicy = v1alpha1.ArtifactDelete
	s.Spec.Changes = &v1alpha1.ChangesSpec{KeepDays: ptr.To[int32](1)}
	Expect(kube.Create(f.ctx, s)).To(Succeed())
}

func (f *fixture) fetch(name string, into client.Object) client.Object {
	GinkgoHelper()
	Expect(kube.Get(f.ctx, client.ObjectKey{Namespace: f.namespace, Name: name}, into)).To(Succeed())
	return into
}

// forEachAcceptedVariant sets each field of an object to each extreme value. It passes the variants
// that the API server accepts to handle, decoded as the operator decodes them.
func forEachAcceptedVariant(ctx context.Context, stored client.Object, handle func(variant client.Object, what string)) {
	GinkgoHelper()
	gvk, err := kube.GroupVersionKindFor(stored)
	Expect(err).NotTo(HaveOccurred())
	config := sanitize.WrapRESTConfig(adminConfig)
	httpClient, err := rest.HTTPClientFor(config)
	Expect(err).NotTo(HaveOccurred())
	api, err := apiutil.RESTClientForGVK(gvk, false, false, config, serializer.NewCodecFactory(scheme), httpClient)
	Expect(err).NotTo(HaveOccurred())
	root, accepted := schemaOf(gvk.Kind), 0
	var untested []string

	try := func(path []string, value any) {
		what := fmt.Sprintf("%s with %s: %.40q", gvk.Kind, strings.Join(path, "."), fmt.Sprint(value))
		object, err := runtime.DefaultUnstructuredConverter.ToUnstructured(stored)
		Expect(err).NotTo(HaveOccurred())
		object["apiVersion"], object["kind"] = gvk.ToAPIVersionAndKind()
		req := api.Put().Name(stored.GetName()).SubResource("status")
		if path[0] == "spec" { // test a spec value with a create request, because many spec fields are immutable
			req, object["metadata"] = api.Post(), map[string]any{"name": "variant"}
		}
		body, err := json.Marshal(withValue(object, root, path, value))
		Expect(err).NotTo(HaveOccurred())
		variant := reflect.New(reflect.TypeOf(stored).Elem()).Interface().(client.Object)
		err = req.Namespace(stored.GetNamespace()).Resource(strings.ToLower(gvk.Kind)+"s").Param("dryRun", "All").
			Body(body).Do(ctx).Into(variant)
		if apierrors.IsInvalid(err) {
			if !mentionsField(err, path) {
				untested = append(untested, what+": "+err.Error())
			}
			return
		}
		Expect(err).NotTo(HaveOccurred(), what)
		Expect(sanitize.InvalidValuesError(variant)).To(Succeed(), "the CRD must reject a spec that cannot be decoded")
		if path[0] == "spec" {
			spec := reflect.ValueOf(variant).Elem().FieldByName("Spec")
			variant = stored.DeepCopyObject().(client.Object)
			reflect.ValueOf(variant).Elem().FieldByName("Spec").Set(spec)
		}
		accepted++
		handle(variant, what)
	}
	for _, part := range []string{"spec", "status"} {
		walkSchema(root.Properties[part], []string{part}, func(path []string, field *crdSchema) {
			for _, value := range extremeValues(field) {
				try(path, value)
			}
		})
	}
	Expect(strings.Join(untested, "\n")).To(BeEmpty(), "rejected because of other fields; extend examples or siblings")
	Expect(accepted).To(BeNumerically(">", 50))
	GinkgoWriter.Printf("%s: %d variants accepted\n", gvk.Kind, accepted)
}

// mentionsField reports whether a validation error names the field at path.
func mentionsField(err error, path []string) bool {
	names := slices.DeleteFunc(slices.Clone(path), func(name string) bool { return name == anyItem || name == anyKey })
	var status apierrors.APIStatus
	errors.As(err, &status)
	return strings.Contains(strings.ToLower(fmt.Sprint(status.Status().Details.Causes)), strings.ToLower(names[len(names)-1]))
}

// variantClient is a client that returns a modified copy of an object in place of the stored object with the
// same kind and name.
type variantClient struct {
	client.Client
	reader  client.Reader
	variant *client.Object
}

func (s variantClient) Get(ctx context.Context, key client.ObjectKey, o client.Object, opts ...client.GetOption) error {
	if err := s.reader.Get(ctx, key, o, opts...); err != nil {
		return err
	}
	return s.replace(o)
}

func (s variantClient) List(ctx context.Context, list client.ObjectList, opts ...client.ListOption) error {
	if err := s.reader.List(ctx, list, opts...); err != nil {
		return err
	}
	return meta.EachListItem(list, s.replace)
}

func (s variantClient) replace(o runtime.Object) error {
	if v := *s.variant; reflect.TypeOf(o) == reflect.TypeOf(v) && o.(client.Object).GetName() == v.GetName() {
		reflect.ValueOf(o).Elem().Set(reflect.ValueOf(v.DeepCopyObject()).Elem())
	}
	return nil
}
