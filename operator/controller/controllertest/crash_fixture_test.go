package controllertest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	"k8s.io/apimachinery/pkg/util/diff"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

	"metastore.io/metastore/operator/member"
)

func request(f *fixture) ctrl.Request { return ctrl.Request{NamespacedName: f.key()} }

// crash is the value with which a callRecorder panics. The panic simulates an operator crash after a call has
// taken effect but before its response arrives.
type crash struct{}

// callRecorder records mutating calls to the API server and to the members, and can crash the operator after
// each one.
type callRecorder struct {
	client.Client
	members member.Client
	crashes bool
	// defragmented contains the members after whose defragmentation the test has already crashed an operator.
	// The next operator is not crashed after that call, because only its status update records that the
	// member was defragmented.
	defragmented map[string]bool

	mu   sync.Mutex
	list []string
}

func newCallRecorder(c client.WithWatch, members member.Client) *callRecorder {
	n := &callRecorder{members: members}
	n.Client = interceptor.NewClient(c, interceptor.Funcs{
		Create: func(ctx context.Context, c client.WithWatch, o client.Object, opts ...client.CreateOption) error {
			err := c.Create(ctx, o, opts...)
			if len((&client.CreateOptions{}).ApplyOptions(opts).DryRun) > 0 {
				return err // a dry run changes nothing, so it is not recorded
			}
			return n.record("create", o.GetName(), err)
		},
		Patch: func(ctx context.Context, c client.WithWatch, o client.Object, p client.Patch, opts ...client.PatchOption) error {
			err := c.Patch(ctx, o, p, opts...)
			if len((&client.PatchOptions{}).ApplyOptions(opts).DryRun) > 0 {
				return err
			}
			return n.record("patch", o.GetName(), err)
		},
		Delete: func(ctx context.Context, c client.WithWatch, o client.Object, opts ...client.DeleteOption) error {
			return n.record("delete", o.GetName(), c.Delete(ctx, o, opts...))
		},
		SubResourcePatch: func(
			ctx context.Context, c client.Client, sub string, o client.Object, p client.Patch, opts ...client.SubResourcePatchOption,
		) error {
			return n.record(sub, o.GetName(), c.SubResource(sub).Patch(ctx, o, p, opts...))
		},
	})
	return n
}

// expectNothingWritten reconciles twice and expects that nothing is written.
func (f *fixture) expectNothingWritten() {
	GinkgoHelper()
	recorder := newCallRecorder(kube, f.fake)
	r := f.reconciler(recorder, kube, recorder.access())
	before := f.cluster().Status
	for range 2 {
		_, err := r.Reconcile(f.ctx, request(f))
		Expect(err).NotTo(HaveOccurred())
	}
	Expect(recorder.calls()).To(BeEmpty(), func() string { return "the status changed:\n" + diff.Diff(before, f.cluster().Status) })
}

// expectOnlyStatusWritten allows one status update and no further writes. A stopped operator may not have
// written its final status.
func (f *fixture) expectOnlyStatusWritten() {
	GinkgoHelper()
	recorder := newCallRecorder(kube, f.fake)
	_, err := f.reconciler(recorder, kube, recorder.access()).Reconcile(f.ctx, request(f))
	Expect(err).NotTo(HaveOccurred())
	Expect(recorder.calls()).To(Or(BeEmpty(), ConsistOf("status "+f.name)))
	f.expectNothingWritten()
}

func (n *callRecorder) record(what, on string, err error) error {
	n.mu.Lock()
	n.list = append(n.list, what+" "+on)
	n.mu.Unlock()
	if n.crashes && err == nil {
		panic(crash{})
	}
	return err
}

func (n *callRecorder) calls() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.list)
}

func (n *callRecorder) access() member.Client { return recordingMembers{n.members, n} }

type recordingMembers struct {
	member.ReplicaAdmin // fake members have no replicas to change
	recorder            *callRecorder
}

func (c recordingMembers) Observe(ctx context.Context, e []string) member.ClusterView {
	return c.recorder.members.Observe(ctx, e)
}

func (c recordingMembers) AddLearner(ctx context.Context, e []string, url string) (member.ID, error) {
	id, err := c.recorder.members.AddLearner(ctx, e, url)
	return id, c.recorder.record("add", url, err)
}

func (c recordingMembers) UpdatePeerURL(ctx context.Context, e []string, id member.ID, url string) error {
	return c.recorder.record("update", url, c.recorder.members.UpdatePeerURL(ctx, e, id, url))
}

func (c recordingMembers) PromoteLearner(ctx context.Context, e []string, id member.ID) error {
	return c.recorder.record("promote", fmt.Sprint(id), c.recorder.members.PromoteLearner(ctx, e, id))
}

func (c recordingMembers) RemoveMember(ctx context.Context, e []string, id member.ID) error {
	return c.recorder.record("remove", fmt.Sprint(id), c.recorder.members.RemoveMember(ctx, e, id))
}

func (c recordingMembers) MoveLeader(ctx context.Context, e string, to member.ID) error {
	return c.recorder.record("move", fmt.Sprint(to), c.recorder.members.MoveLeader(ctx, e, to))
}

func (c recordingMembers) Compact(ctx context.Context, e []string, revision int64) error {
	return c.recorder.record("compact", fmt.Sprint(revision), c.recorder.members.Compact(ctx, e, revision))
}

func (c recordingMembers) CompactKeyspace(ctx context.Context, e []string, id uint32) error {
	return c.recorder.record("compact keyspace", fmt.Sprint(id), c.recorder.members.CompactKeyspace(ctx, e, id))
}

func (c recordingMembers) Defragment(ctx context.Context, e string) error {
	err := c.recorder.members.Defragment(ctx, e)
	if c.recorder.defragmented[e] {
		return err
	}
	if c.recorder.crashes {
		c.recorder.defragmented[e] = true
	}
	return c.recorder.record("defragment", e, err)
}

func (c recordingMembers) DisarmAlarm(ctx context.Context, e []string, a member.Alarm) error {
	return c.recorder.record("disarm", a.Type, c.recorder.members.DisarmAlarm(ctx, e, a))
}

// reconcileAndCrash runs one reconcile with a new operator that crashes after its first mutating call, and
// returns that call.
func (f *fixture) reconcileAndCrash() (crashedAfter string) {
	return f.runUntilCrash(func(n *callRecorder) {
		// The error is ignored, because a failed reconcile is retried, as in production.
		_, _ = f.reconciler(n, kube, n.access()).Reconcile(f.ctx, request(f))
	})
}

// runUntilCrash runs reconcile until its first mutating call, and returns that call, or "" if there is none.
func (f *fixture) runUntilCrash(reconcile func(*callRecorder)) (crashedAfter string) {
	n := newCallRecorder(kube, f.fake)
	n.crashes, n.defragmented = true, f.defragmented
	defer func() {
		switch v := recover(); v {
		case nil:
		case crash{}:
			crashedAfter = n.calls()[len(n.calls())-1]
		default:
			panic(v)
		}
	}()
	reconcile(n)
	return ""
}

// reconcilePollInterval is the delay between idle reconciles, each of which reads about 15 objects.
const reconcilePollInterval = 300 * time.Millisecond

// reconcileUntilIdle repeats the reconciles until none changes anything, and returns the calls after which
// the operator crashed.
func reconcileUntilIdle(passes ...func() string) (crashedAfter []string) {
	GinkgoHelper()
	for quiet := false; !quiet; {
		quiet = true
		for _, reconcileOnce := range passes {
			if after := reconcileOnce(); after != "" {
				crashedAfter, quiet = append(crashedAfter, after), false
			}
		}
		Expect(len(crashedAfter)).To(BeNumerically("<", 1000), "the operator does not converge: %v", crashedAfter)
	}
	return crashedAfter
}

// reconcileUntilReady reconciles until the operator is idle, so that the status is current, and the cluster
// has converged. It returns the calls after which the operator crashed.
func (f *fixture) reconcileUntilReady() []string {
	GinkgoHelper()
	var crashedAfter []string
	Eventually(func() string {
		crashedAfter = append(crashedAfter, reconcileUntilIdle(f.reconcileAndCrash)...)
		return f.notConvergedReason(f.cluster())
	}).WithTimeout(waitTimeout).WithPolling(reconcilePollInterval).Should(BeEmpty(), func() string {
		return fmt.Sprintf("status %+v\nchanges %v\ncrashed after %v", f.cluster().Status, f.fake.ChangeLog(), crashedAfter)
	})
	return crashedAfter
}

func (c recordingMembers) Usage(ctx context.Context, endpoints []string, name string) (member.Usage, error) {
	return c.recorder.members.Usage(ctx, endpoints, name)
}
