package controllertest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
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
type counter struct {
	client.Client
	members member.Access
	crashes bool
	// defragmented contains the members whose defragmentation has already crashed an operator. The next
	// operator survives that call, because only its status update records that the member was defragmented.
	defragmented map[string]bool

	mu   sync.Mutex
	list []string
}

func counting(c client.WithWatch, members member.Access) *counter {
	n := &counter{members: members}
	n.Client = interceptor.NewClient(c, interceptor.Funcs{
		Create: func(ctx context.Context, c client.WithWatch, o client.Object, opts ...client.CreateOption) error {
			err := c.Create(ctx, o, opts...)
			if len((&client.CreateOptions{}).ApplyOptions(opts).DryRun) > 0 {
				return err // a dry run changes nothing
			}
			return n.count("create", o.GetName(), err)
		},
		Patch: func(ctx context.Context, c client.WithWatch, o client.Object, p client.Patch, opts ...client.PatchOption) error {
			return n.count("patch", o.GetName(), c.Patch(ctx, o, p, opts...))
		},
		Delete: func(ctx context.Context, c client.WithWatch, o client.Object, opts ...client.DeleteOption) error {
			return n.count("delete", o.GetName(), c.Delete(ctx, o, opts...))
		},
		SubResourcePatch: func(ctx context.Context, c client.Client, sub string, o client.Object, p client.Patch, opts ...client.SubResourcePatchOption) error {
			return n.count(sub, o.GetName(), c.SubResource(sub).Patch(ctx, o, p, opts...))
		},
	})
	return n
}

// expectNothingWritten reconciles twice and expects that nothing is written.
func (f *fixture) expectNothingWritten() {
	GinkgoHelper()
	counted := counting(kube, f.fake)
	r := f.reconciler(counted, kube, counted.access())
	for range 2 {
		_, err := r.Reconcile(f.ctx, request(f))
		Expect(err).NotTo(HaveOccurred())
	}
	Expect(counted.calls()).To(BeEmpty())
}

// expectOnlyStatusWritten allows one status update and no further writes. A stopped operator may not have
// written its final status.
func (f *fixture) expectOnlyStatusWritten() {
	GinkgoHelper()
	counted := counting(kube, f.fake)
	_, err := f.reconciler(counted, kube, counted.access()).Reconcile(f.ctx, request(f))
	Expect(err).NotTo(HaveOccurred())
	Expect(counted.calls()).To(Or(BeEmpty(), ConsistOf("status "+f.name)))
	f.expectNothingWritten()
}

func (n *counter) count(what, on string, err error) error {
	n.mu.Lock()
	n.list = append(n.list, what+" "+on)
	n.mu.Unlock()
	if n.crashes && err == nil {
		panic(crash{})
	}
	return err
}

func (n *counter) calls() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.list)
}

func (n *counter) access() member.Access { return countedMembers{n} }

type countedMembers struct{ n *counter }

func (c countedMembers) Look(ctx context.Context, e []string) member.View {
	return c.n.members.Look(ctx, e)
}

func (c countedMembers) AddLearner(ctx context.Context, e []string, url string) (member.ID, error) {
	id, err := c.n.members.AddLearner(ctx, e, url)
	return id, c.n.count("add", url, err)
}

func (c countedMembers) UpdatePeerURL(ctx context.Context, e []string, id member.ID, url string) error {
	return c.n.count("update", url, c.n.members.UpdatePeerURL(ctx, e, id, url))
}

func (c countedMembers) Promote(ctx context.Context, e []string, id member.ID) error {
	return c.n.count("promote", fmt.Sprint(id), c.n.members.Promote(ctx, e, id))
}

func (c countedMembers) Remove(ctx context.Context, e []string, id member.ID) error {
	return c.n.count("remove", fmt.Sprint(id), c.n.members.Remove(ctx, e, id))
}

func (c countedMembers) MoveLeader(ctx context.Context, e string, to member.ID) error {
	return c.n.count("move", fmt.Sprint(to), c.n.members.MoveLeader(ctx, e, to))
}

func (c countedMembers) Compact(ctx context.Context, e []string, revision int64) error {
	return c.n.count("compact", fmt.Sprint(revision), c.n.members.Compact(ctx, e, revision))
}

func (c countedMembers) Defragment(ctx context.Context, e string) error {
	err := c.n.members.Defragment(ctx, e)
	if c.n.defragmented[e] {
		return err
	}
	if c.n.crashes {
		c.n.defragmented[e] = true
	}
	return c.n.count("defragment", e, err)
}

func (c countedMembers) Disarm(ctx context.Context, e []string, a member.Alarm) error {
	return c.n.count("disarm", a.Type, c.n.members.Disarm(ctx, e, a))
}

// reconcileAndCrash runs one reconcile with a new operator that crashes after its first mutating call, and
// returns that call.
func (f *fixture) pass() (died string) {
	return f.dying(func(n *counter) {
		_, _ = f.reconciler(n, kube, n.access()).Reconcile(f.ctx, request(f)) // a failed reconcile is retried, as in production
	})
}

// runUntilCrash runs reconcile until its first mutating call, and returns that call, or "" if there is none.
func (f *fixture) dying(reconcile func(*counter)) (died string) {
	n := counting(kube, f.fake)
	n.crashes, n.defragmented = true, f.defragmented
	defer func() {
		switch v := recover(); v {
		case nil:
		case crash{}:
			died = n.calls()[len(n.calls())-1]
		default:
			panic(v)
		}
	}()
	reconcile(n)
	return ""
}

// reconcilePollInterval is the delay between idle reconciles, each of which reads about 15 objects.
const pollingPasses = 300 * time.Millisecond

// reconcileUntilIdle repeats the reconciles until none changes anything, and returns the calls after which
// the operator crashed.
func untilQuiet(passes ...func() string) (died []string) {
	GinkgoHelper()
	for quiet := false; !quiet; {
		quiet = true
		for _, pass := range passes {
			if after := pass(); after != "" {
				died, quiet = append(died, after), false
			}
		}
		Expect(len(died)).To(BeNumerically("<", 1000), "the operator does not converge: %v", died)
	}
	return died
}

// reconcileUntilReady reconciles until the operator is idle, so that the status is current, and the cluster
// has converged. It returns the calls after which the operator crashed.
func (f *fixture) passUntilReady() []string {
	GinkgoHelper()
	var died []string
	Eventually(func() string {
		died = append(died, untilQuiet(f.pass)...)
		return f.settled(f.cluster())
	}).WithTimeout(patience).WithPolling(pollingPasses).Should(BeEmpty(), func() string {
		return fmt.Sprintf("status %+v\nchanges %v\ncrashed after %v", f.cluster().Status, f.fake.Changes(), died)
	})
	return died
}
