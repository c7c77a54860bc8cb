package controllertest

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	appsv1 "k8s.io/api/apps/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/hack/test/testseed"
	"metastore.io/metastore/operator/resources"
)

var mutatorRounds = flag.Int("others.rounds", 10, "number of changes that the competing writer makes")

// maxOperatorWrites is the maximum number of times that the operator may change an object after one external
// change and one spec change.
const maxOperatorWrites = 8

var _ = Describe("A competing writer", func() {
	It("changes any field of any object, and the operator restores its own fields and converges", func(ctx SpecContext) {
		f := newFixture(ctx)
		log := f.startOperatorWithApplyLog()
		f.create(1, withNetworkPolicy)
		f.awaitReady()
		w := newFieldMutator(f)
		for round := range *mutatorRounds {
			log.reset()
			what := w.writeAround(func() {
				f.edit(func(c *v1alpha1.MetaStoreCluster) {
					c.Spec.Server = &v1alpha1.ServerSpec{SnapshotCount: ptr.To(int64(1000 + round))}
				})
			})
			By(fmt.Sprintf("round %d: %s", round, what))
			f.deleteUnusedPVCs()
			f.awaitReady()
			Eventually(func() string { return f.findDrift(log.bodies()) }).WithTimeout(waitTimeout).Should(BeEmpty(), what)
			for object, count := range log.changes() {
				Expect(count).To(BeNumerically("<=", maxOperatorWrites), "%s was changed %d times after: %s", object, count, what)
			}
		}
		log.reset()
		reconcileCount := log.reconcileCount()
		Eventually(log.reconcileCount).WithTimeout(waitTimeout).Should(BeNumerically(">=", reconcileCount+3))
		Expect(log.counts()).To(BeEmpty(), "the operator keeps writing")
	}, NodeTimeout(10*time.Minute))

	It("changes any field of any Secret, and members keep their certificates", func(ctx SpecContext) {
		f := newFixture(ctx)
		log := f.startOperatorWithApplyLog()
		f.create(1, withTLS(v1alpha1.TLSRequired, v1alpha1.TLSRequired, selfSigned))
		f.awaitReady()
		w := newFieldMutator(f)
		w.secrets = true
		for round := range *mutatorRounds / 2 {
			log.reset()
			what := w.writeAround(func() {
				f.edit(func(c *v1alpha1.MetaStoreCluster) {
					c.Spec.Server = &v1alpha1.ServerSpec{SnapshotCount: ptr.To(int64(1000 + round))}
				})
			})
			By(fmt.Sprintf("round %d: %s", round, what))
			f.awaitReady()
			Eventually(func() string { return f.findDrift(log.bodies()) }).WithTimeout(waitTimeout).Should(BeEmpty(), what)
			for object, count := range log.changes() {
				Expect(count).To(BeNumerically("<=", maxOperatorWrites), "%s was changed %d times after: %s", object, count, what)
			}
		}
	}, NodeTimeout(10*time.Minute))

	It("sets fields that are mutually exclusive with the operator's", func(ctx SpecContext) {
		f := newFixture(ctx)
		log := f.startOperatorWithApplyLog()
		f.create(1)
		f.awaitReady()
		for _, c := range []struct {
			what        string
			kind        schema.GroupVersionKind
			name, patch string
		}{
			{"a value for a variable that has a source", statefulSetKind, "x",
				`{"spec":{"template":{"spec":{"containers":[{"name":"metastore","env":[{"name":"POD_NAME","value":"me","valueFrom":null}]}]}}}}`},
			{"another probe", statefulSetKind, "x",
				`{"spec":{"template":{"spec":{"containers":[{"name":"metastore","livenessProbe":{"httpGet":null,"exec":{"command":["true"]}}}]}}}}`},
			{"another volume", statefulSetKind, "x",
				`{"spec":{"template":{"spec":{"volumes":[{"name":"members","configMap":null,"emptyDir":{}}]}}}}`},
			{
				"another update strategy", statefulSetKind, "x",
				`{"spec":{"updateStrategy":{"type":"RollingUpdate","rollingUpdate":{"partition":1}}}}`,
			},
			{"another kind of budget", schema.GroupVersionKind{Group: "policy", Version: "v1", Kind: "PodDisruptionBudget"}, "x",
				`{"spec":{"minAvailable":null,"maxUnavailable":1}}`},
			{"another port of the same name", serviceKind, "x",
				`{"spec":{"ports":[{"$patch":"replace"},{"name":"client","port":9999,"protocol":"TCP","targetPort":"client"}]}}`},
		} {
			By(c.what)
			o := &unstructured.Unstructured{}
			o.SetGroupVersionKind(c.kind)
			o.SetNamespace(f.namespace)
			o.SetName(c.name)
			Expect(kube.Patch(ctx, o, client.RawPatch("application/strategic-merge-patch+json", []byte(c.patch)),
				client.FieldOwner("kubectl-edit"))).To(Succeed())
			Eventually(func() string { return f.findDrift(log.bodies()) }).WithTimeout(waitTimeout).Should(BeEmpty())
			f.awaitReady()
		}
		f.scale(3)
		f.awaitReady()
	})

	It("changes the StatefulSet's image, which no pod ever runs", func(ctx SpecContext) {
		f := newFixture(ctx)
		f.startOperator()
		// The image has no tag, so the operator derives one from the running version.
		f.create(1, func(c *v1alpha1.MetaStoreCluster) { c.Spec.Image = "registry.test/own" })
		f.awaitReady()
		image, pods := f.statefulSet().Spec.Template.Spec.Containers[0].Image, podUIDs(f)
		patchObject(ctx, f.statefulSet(), func(s *appsv1.StatefulSet) {
			s.Spec.Template.Spec.Containers[0].Image = "registry.test/other:9"
		}, client.FieldOwner("kubectl-set"))
		Eventually(func() string {
			return f.statefulSet().Spec.Template.Spec.Containers[0].Image
		}).WithTimeout(waitTimeout).Should(Equal(image))
		f.awaitReady()
		Expect(podUIDs(f)).To(Equal(pods))
	})

	It("keeps reverting a field, and reconciliation continues", func(ctx SpecContext) {
		f := newFixture(ctx)
		f.startOperator()
		f.create(1)
		f.awaitReady()
		stop := make(chan struct{})
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			for {
				select {
				case <-stop:
					return
				case <-time.After(10 * time.Millisecond):
				}
				o := &unstructured.Unstructured{}
				o.SetGroupVersionKind(serviceKind)
				o.SetNamespace(f.namespace)
				o.SetName("x")
				_ = kube.Patch(ctx, o, client.RawPatch("application/merge-patch+json",
					[]byte(`{"metadata":{"labels":{"app.kubernetes.io/part-of":"mine"}}}`)), client.FieldOwner("fighter"))
			}
		}()
		f.awaitStalled(v1alpha1.ReasonObjectUpdateConflict,
			"fighter keeps reverting metadata.labels.app.kubernetes.io/part-of of Service/x; stop that")
		f.scale(3)
		Eventually(func() int32 { return f.cluster().Status.ReadyReplicas }).WithTimeout(waitTimeout).Should(BeEquivalentTo(3))
		close(stop)
		<-ended
		f.awaitReady()
	})
})

// deleteUnusedPVCs waits until the StatefulSet is back at its size, then deletes the PVCs that a larger size
// created. The operator never deletes a PVC without knowing whose data it holds.
func (f *fixture) deleteUnusedPVCs() {
	GinkgoHelper()
	Eventually(func(g Gomega) {
		set := &appsv1.StatefulSet{}
		g.Expect(kube.Get(f.ctx, f.key(), set)).To(Succeed())
		g.Expect(*set.Spec.Replicas).To(Equal(f.cluster().Spec.Replicas))
		g.Expect(f.pods()).To(HaveLen(int(f.cluster().Spec.Replicas)))
	}).WithTimeout(waitTimeout).Should(Succeed())
	for name, pvc := range f.pvcs() {
		if ordinal, _ := resources.ParsePodOrdinal(resources.DataVolumeName+"-"+f.name, name); ordinal >= int(f.cluster().Spec.Replicas) {
			Expect(pvc.Annotations).NotTo(HaveKey(annotationMember))
			Expect(kube.Delete(f.ctx, &pvc)).To(Succeed())
		}
	}
}

var (
	statefulSetKind = schema.GroupVersionKind{Group: "apps", Version: "v1", Kind: "StatefulSet"}
	secretKind      = schema.GroupVersionKind{Version: "v1", Kind: "Secret"}
	serviceKind     = schema.GroupVersionKind{Version: "v1", Kind: "Service"}

	networkPolicyKind = schema.GroupVersionKind{Group: "networking.k8s.io", Version: "v1", Kind: "NetworkPolicy"}
)

// fieldMutator makes random changes, each to a single field of an object.
type fieldMutator struct {
	f      *fixture
	random *rand.Rand
	// secrets restricts the changes to Secrets.
	secrets bool
}

// newFieldMutator creates a fieldMutator and reports the seed that reproduces its changes.
func newFieldMutator(f *fixture) *fieldMutator {
	return &fieldMutator{f: f, random: testseed.Rand(GinkgoTB())}
}

type ownedObject struct {
	kind schema.GroupVersionKind
	name string
}

// objects returns the objects that the cluster owns.
func (w *fieldMutator) objects() []*unstructured.Unstructured {
	all := []ownedObject{
		// The StatefulSet is listed three times to be picked more often, because it has most of the fields.
		{statefulSetKind, "x"}, {statefulSetKind, "x"}, {statefulSetKind, "x"},
		{serviceKind, "x"}, {serviceKind, "x-peers"}, {schema.GroupVersionKind{Version: "v1", Kind: "ConfigMap"}, "x-members"},
		{schema.GroupVersionKind{Group: "policy", Version: "v1", Kind: "PodDisruptionBudget"}, "x"}, {networkPolicyKind, "x-peers"},
	}
	if w.secrets {
		all = []ownedObject{{secretKind, "x-tls"}, {secretKind, "x-ca"}, {secretKind, "x-client-tls"}}
	}
	var out []*unstructured.Unstructured
	for _, o := range all {
		u := &unstructured.Unstructured{}
		u.SetGroupVersionKind(o.kind)
		u.SetNamespace(w.f.namespace)
		u.SetName(o.name)
		out = append(out, u)
	}
	return out
}

// writeAround makes a random change to an object, either before the given spec change or while the operator
// applies it.
func (w *fieldMutator) writeAround(change func()) string {
	GinkgoHelper()
	if w.random.IntN(2) == 0 {
		defer change()
		return w.write()
	}
	change()
	time.Sleep(time.Duration(w.random.IntN(200)) * time.Millisecond) // wait until a random point during the spec change
	return "during a spec change: " + w.write()
}

// write tries random changes to the cluster's objects until the API server accepts one, and returns its
// description.
func (w *fieldMutator) write() string {
	GinkgoHelper()
	for {
		all := w.objects()
		o := all[w.random.IntN(len(all))]
		Expect(kube.Get(w.f.ctx, client.ObjectKeyFromObject(o), o)).To(Succeed())
		old := o.DeepCopy()
		// The other metadata is owned by the API server, or only blocks deletion.
		parts := [][]string{
			{"spec"}, {"spec"}, {"data"}, {"metadata", "labels"}, {"metadata", "annotations"}, {"metadata", "ownerReferences"},
		}
		part := parts[w.random.IntN(len(parts))]
		if w.secrets && part[len(part)-1] == "ownerReferences" {
			continue // the operator does not restore those
		}
		value, ok, err := unstructured.NestedFieldNoCopy(o.Object, part...)
		Expect(err).NotTo(HaveOccurred())
		if !ok {
			continue
		}
		where := strings.Join(part, ".")
		if part[0] == "data" && !w.secrets && w.random.IntN(4) == 0 {
			where = "immutable"
			o.Object["immutable"] = true
		}
		Expect(unstructured.SetNestedField(o.Object, w.mutate(value, &where), part...)).To(Succeed())
		how := "update"
		if w.random.IntN(4) == 0 {
			how = "apply"
			o.SetManagedFields(nil)
			o.SetResourceVersion("")
			delete(o.Object, "status")
			err = kube.Apply(w.f.ctx, client.ApplyConfigurationFromUnstructured(o), client.FieldOwner("applier"), client.ForceOwnership)
		} else {
			err = kube.Update(w.f.ctx, o, client.FieldOwner("updater"))
		}
		if err == nil && o.GetResourceVersion() != old.GetResourceVersion() {
			return fmt.Sprintf("%s %s/%s: %s", how, o.GetKind(), o.GetName(), where)
		}
	}
}

// mutate changes a random part of value and returns the result. It appends a description of the change to
// where.
func (w *fieldMutator) mutate(value any, where *string) any {
	switch v := value.(type) {
	case map[string]any:
		if len(v) == 0 {
			return v
		}
		names := slices.Sorted(maps.Keys(v))
		name := names[w.random.IntN(len(names))]
		switch w.random.IntN(6) {
		case 0:
			*where += " without " + name
			delete(v, name)
		case 1:
			*where += " with another " + name
			v[name+"-other"] = v[name]
		default:
			*where += "." + name
			v[name] = w.mutate(v[name], where)
		}
		return v
	case []any:
		if len(v) == 0 {
			return v
		}
		i := w.random.IntN(len(v))
		switch w.random.IntN(4) {
		case 0:
			*where += fmt.Sprintf(" without item %d", i)
			return slices.Delete(v, i, i+1)
		case 1:
			*where += fmt.Sprintf(" with one more like %d", i)
			more := (&unstructured.Unstructured{Object: map[string]any{"item": v[i]}}).DeepCopy().Object["item"]
			if fields, ok := more.(map[string]any); ok {
				for _, key := range []string{"name", "mountPath", "containerPort", "port", "topologyKey"} {
					if fields[key] != nil {
						fields[key] = w.differentValue(fields[key])
					}
				}
			}
			return slices.Insert(v, w.random.IntN(len(v)+1), more)
		}
		*where += fmt.Sprintf(".%d", i)
		v[i] = w.mutate(v[i], where)
		return v
	}
	*where += fmt.Sprintf(" is not %v", value)
	return w.differentValue(value)
}

func (w *fieldMutator) differentValue(value any) any {
	switch v := value.(type) {
	case string:
		if w.secrets && w.random.IntN(2) == 0 {
			return "eA==" // the value must be valid base64, in case it is Secret data
		}
		return v + "x"
	case bool:
		return !v
	case int64:
		return v + 1
	}
	return value
}

// findDrift describes an applied field that has a different value in the API server, or returns "" if there
// is none.
func (f *fixture) findDrift(bodies map[string][]byte) string {
	GinkgoHelper()
	for object, body := range bodies {
		var wanted map[string]any
		Expect(json.Unmarshal(body, &wanted)).To(Succeed())
		live := &unstructured.Unstructured{}
		live.SetAPIVersion(wanted["apiVersion"].(string))
		live.SetKind(wanted["kind"].(string))
		if err := kube.Get(f.ctx, client.ObjectKey{Namespace: f.namespace, Name: path.Base(object)}, live); err != nil {
			return err.Error()
		}
		delete(wanted["metadata"].(map[string]any), "resourceVersion")
		if spec, ok := wanted["spec"].(map[string]any); ok && live.GetKind() == "StatefulSet" {
			delete(spec, "replicas") // ignore the replica count, which changes with every scaling step
			delete(spec, "volumeClaimTemplates")
		}
		text, err := json.Marshal(live.Object)
		Expect(err).NotTo(HaveOccurred())
		var has any
		Expect(json.Unmarshal(text, &has)).To(Succeed())
		if what := findMissing(has, wanted); what != "" {
			return object + what
		}
	}
	return ""
}

// findMissing describes a part of wanted that is not in live. List items may be in any order.
func findMissing(live, wanted any) string {
	switch w := wanted.(type) {
	case map[string]any:
		l, _ := live.(map[string]any)
		for name, value := range w {
			if what := findMissing(l[name], value); what != "" {
				return "." + name + what
			}
		}
	case []any:
		l, _ := live.([]any)
		for i, value := range w {
			if !slices.ContainsFunc(l, func(item any) bool { return findMissing(item, value) == "" }) {
				return fmt.Sprintf(".%d is not there as it should be", i)
			}
		}
	case nil:
	default:
		if live != wanted {
			return fmt.Sprintf(" is %v, applied was %v", live, wanted)
		}
	}
	return ""
}
