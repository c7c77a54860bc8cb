package differential

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/hack/test/testseed"
)

var (
	// The default covers the NOSPACE alarm, and authentication both disabled and enabled.
	workloadOps = flag.Int("difftest.ops", 9_000, "number of requests in the differential workload")
	seed        = flag.Uint64("difftest.seed", 0, "seed of the differential workload; 0 leaves it to TEST_SEED")
)

// soakOps is enough to also cover lease expiry, the CORRUPT alarm, and every error in checkErrorCoverage.
const soakOps = 50_000

// The workload runs in rounds. Each round sends batches of requests, waits for all watchers and compares
// their events, and then cancels some watchers and compacts.
const (
	batchesPerRound = 5
	opsPerBatch     = 200
	roundsPerPhase  = 7 // Phases alternate between authentication disabled and enabled.
	maxWatchers     = 60
)

// watcher is a watcher that exists on every server.
type watcher struct {
	as      string
	id      int64
	request *pb.WatchCreateRequest
	// from is the first revision that has not been compared yet.
	from int64
	// compacted is set if the watcher started at a compacted revision.
	compacted bool
	// compared is set once the watcher's first events have been compared.
	compared bool
}

// workload is the state of one run of the random workload.
type workload struct {
	t       *testing.T
	seed    uint64
	servers []*server
	// inKeyspace is set if the workload runs in a keyspace, whose clients may not change the membership.
	inKeyspace bool
	g          *generator
	ops        int
	watchers   []*watcher
	// history has the events of the revisions that are not compacted.
	history []*mvccpb.Event
	// compactions has the target revision of each compaction.
	compactions []int64
	// errorsSeen counts errors by message, and calls counts requests by method.
	errorsSeen, calls map[string]int
}

// A long random workload produces the same responses, events and errors on a real etcd and on every engine.
func TestSameAnswersAsEtcd(t *testing.T) { testSameAnswersAsEtcd(t, *workloadOps) }

func TestSoakSameAnswersAsEtcd(t *testing.T) {
	prereq.Soak(t)
	testSameAnswersAsEtcd(t, soakOps)
}

func testSameAnswersAsEtcd(t *testing.T, ops int) {
	w := newWorkload(t, startServers(t, serverOptions{}))
	w.run(ops)
	if ops >= soakOps {
		w.checkErrorCoverage()
	}
}

func newWorkload(t *testing.T, servers []*server) *workload {
	w := &workload{t: t, seed: *seed, servers: servers, errorsSeen: map[string]int{}, calls: map[string]int{}}
	if w.seed == 0 {
		w.seed = testseed.Rand(t).Uint64()>>16 | 1
	}
	w.g = &generator{rng: rand.New(rand.NewPCG(w.seed, 0)), rev: 1}
	return w
}

// run runs rounds until at least ops requests have been compared.
func (w *workload) run(ops int) {
	w.t.Logf("seed %d", w.seed)
	defer w.play(closeWatches{})
	w.watchAll()
	w.play(w.call("", pb.KV_Put_FullMethodName, &pb.PutRequest{Key: []byte("a")}))
	for round := 0; w.ops < ops; round++ {
		if round%roundsPerPhase == roundsPerPhase-1 {
			w.toggleAuth()
		}
		for range batchesPerRound {
			var batch []step
			for range opsPerBatch {
				next := w.next()
				if w.g.authEnabled && mayRevokeWatchPermission(next) {
					batch = append(batch, closeWatches{nonRootOnly: true})
				}
				batch = append(batch, next)
			}
			w.play(batch...)
		}
		w.compareWatchers()
		w.endRound(round)
	}
	w.compareWatchers()
	w.t.Logf("%d requests without a difference, revision %d", w.ops, w.g.rev)
	w.t.Logf("requests: %v", w.calls)
	w.t.Logf("errors: %v", w.errorsSeen)
}

// watchAll starts the witness's watcher at the next revision.
func (w *workload) watchAll() {
	w.t.Helper()
	w.play(createWatch{witness, &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, PrevKv: true, StartRevision: w.g.rev + 1}})
}

// play runs the steps in order on all servers concurrently, and compares the results.
func (w *workload) play(steps ...step) {
	w.t.Helper()
	results := make([][]result, len(w.servers))
	var all sync.WaitGroup
	for i, s := range w.servers {
		all.Go(func() {
			for _, step := range steps {
				a := step.play(w.t.Context(), s)
				if results[i] = append(results[i], a); isStuck(a.err) {
					return
				}
			}
		})
	}
	all.Wait()
	for n, step := range steps {
		w.ops++
		for i, s := range w.servers {
			if a := results[i][n]; isStuck(a.err) {
				w.t.Fatalf("%s is stuck: seed %d, request %d\n%v\n%v", s.name, w.seed, w.ops, step, a)
			}
		}
		want := results[0][n]
		for i, s := range w.servers[1:] {
			if what := difference(want, results[i+1][n]); what != "" {
				w.t.Fatalf("%s differs: seed %d, request %d (%s)\n%v\n%s:\n     %v\netcd:\n     %v",
					what, w.seed, w.ops, w.replayCommand(), step, s.name, results[i+1][n], want)
			}
		}
		w.observe(step, want)
	}
}

// replayCommand returns the command that repeats the run up to the current request.
func (w *workload) replayCommand() string {
	test, ops := "TestSameAnswersAsEtcd", w.ops
	if w.inKeyspace {
		test, ops = "TestSameAnswersAsEtcdInKeyspaces", w.ops*keyspaceOpsDivisor
	}
	return fmt.Sprintf("go test ./server/test/differential -run '%s$' -difftest.seed=%d -difftest.ops=%d", test, w.seed, ops)
}

// observe updates the state from which later requests are generated.
func (w *workload) observe(s step, a result) {
	if a.err != nil {
		w.errorsSeen[status.Convert(a.err).Message()]++
	}
	for _, m := range a.messages {
		if h, ok := m.(interface{ GetHeader() *pb.ResponseHeader }); ok {
			w.g.rev = max(w.g.rev, h.GetHeader().GetRevision())
		}
	}
	switch s := s.(type) {
	case call:
		w.calls[s.method[strings.LastIndex(s.method, "/")+1:]]++
		w.observeCall(s, a)
	case createWatch:
		w.calls["Watch"]++
		if a.err != nil || s.as == witness {
			return
		}
		r := a.messages[0].(*pb.WatchResponse)
		if r.Canceled {
			w.errorsSeen[r.CancelReason]++
			return
		}
		start := s.request.StartRevision
		w.watchers = append(w.watchers, &watcher{
			as: s.as, id: r.WatchId, request: s.request, compacted: start > 0 && start < w.g.compacted,
			from: max(start, 0),
		})
		if start == 0 {
			w.watchers[len(w.watchers)-1].from = r.Header.Revision + 1
		}
	case cancelWatch:
		w.removeWatchers(func(v *watcher) bool { return v.as == s.as && v.id == s.id })
	case closeWatches:
		w.removeWatchers(func(v *watcher) bool { return s.affects(v.as) })
	case catchUp:
		w.history = append(w.history, a.messages[0].(*pb.WatchResponse).Events...)
	}
}

func (w *workload) observeCall(c call, a result) {
	if a.err != nil {
		return
	}
	switch r := c.request.(type) {
	case *pb.CompactionRequest:
		w.g.compacted = r.Revision
		w.compactions = append(w.compactions, r.Revision)
		w.history = slices.DeleteFunc(w.history, func(e *mvccpb.Event) bool { return e.Kv.ModRevision < r.Revision })
	case *pb.AuthEnableRequest:
		w.g.authEnabled = true
	case *pb.AuthDisableRequest:
		w.g.authEnabled = false
	}
}

func (w *workload) removeWatchers(gone func(*watcher) bool) {
	w.watchers = slices.DeleteFunc(w.watchers, gone)
}

func (w *workload) call(as, method string, r proto.Message) step { return call{as, method, r} }

// compareWatchers waits until every watcher has received the matching events that the witness saw, and
// compares them.
func (w *workload) compareWatchers() {
	w.t.Helper()
	// Create a new revision, so that there is an event to wait for.
	w.play(w.call("root", pb.KV_Put_FullMethodName, &pb.PutRequest{Key: []byte("a")}))
	w.g.recreates = false
	now := w.g.rev
	w.play(catchUp{now})
	var steps []step
	streams := map[string]bool{}
	for _, v := range w.watchers {
		e := expectEvents{as: v.as, id: v.id, canceled: v.compacted, ignorePrevKV: v.request.StartRevision > 0 && !v.compared}
		v.compared = true
		if !v.compacted {
			e.events = v.count(w.history)
			v.from = max(v.from, now+1)
		}
		steps = append(steps, e)
		if _, ok := streams[v.as]; !ok {
			streams[v.as] = true
		}
		if v.request.StartRevision > now {
			streams[v.as] = false // A watcher on a future revision reports no progress.
		}
	}
	w.play(steps...)
	for _, v := range slices.Clone(w.watchers) {
		if v.compacted { // etcd reports no progress until the client has also canceled these watchers.
			w.play(cancelWatch{v.as, v.id})
		}
	}
	for _, v := range w.watchers {
		if streams[v.as] {
			streams[v.as] = false
			w.play(requestProgress{v.as, now})
		}
	}
}

// endRound cancels some watchers, compacts, and occasionally tests an alarm or a lease expiry.
func (w *workload) endRound(round int) {
	w.t.Helper()
	g := w.g
	for _, v := range slices.Clone(w.watchers) {
		if g.chance(25) {
			w.play(cancelWatch{v.as, v.id})
		}
	}
	if low := g.compacted + 1; low <= g.rev && g.chance(60) {
		rev := low + g.rng.Int64N(g.rev-low+1)
		for w.recreates(rev) {
			rev++
		}
		w.play(w.call("root", pb.KV_Compact_FullMethodName, &pb.CompactionRequest{Revision: rev, Physical: g.chance(50)}))
	}
	switch round % 20 {
	case 3:
		w.alarm(pb.AlarmType(1 + round/20%2)) // NOSPACE, then CORRUPT
	case 13:
		w.expireLease()
	}
}

// recreates reports whether a revision deletes a key and writes it again. At exactly that revision, etcd
// treats the key as deleted: a hash omits it, and a compaction removes its row.
func (w *workload) recreates(rev int64) bool {
	deleted := map[string]bool{}
	for _, e := range w.history {
		if e.Kv.ModRevision != rev {
			continue
		}
		if e.Type == mvccpb.Event_DELETE {
			deleted[string(e.Kv.Key)] = true
		} else if deleted[string(e.Kv.Key)] {
			return true
		}
	}
	return false
}

// alarm raises an alarm, sends some requests, and clears it again.
func (w *workload) alarm(kind pb.AlarmType) {
	w.t.Helper()
	alarm := func(action pb.AlarmRequest_AlarmAction, kind pb.AlarmType) step {
		return w.call("root", pb.Maintenance_Alarm_FullMethodName, &pb.AlarmRequest{Action: action, Alarm: kind, MemberID: 7})
	}
	steps := []step{
		alarm(pb.AlarmRequest_ACTIVATE, kind), alarm(pb.AlarmRequest_ACTIVATE, kind), alarm(pb.AlarmRequest_GET, pb.AlarmType_NONE),
	}
	for range 30 {
		steps = append(steps, w.next())
	}
	w.play(append(steps, alarm(pb.AlarmRequest_DEACTIVATE, kind), alarm(pb.AlarmRequest_DEACTIVATE, kind),
		alarm(pb.AlarmRequest_GET, kind))...)
}

// expireLease lets a lease expire, which deletes its key.
func (w *workload) expireLease() {
	w.t.Helper()
	const id = 99
	w.play(
		// The put must arrive before the lease expires.
		w.call("root", pb.Lease_LeaseGrant_FullMethodName, &pb.LeaseGrantRequest{ID: id, TTL: 6}),
		w.call("root", pb.KV_Put_FullMethodName, &pb.PutRequest{Key: []byte("a/1"), Lease: id}),
		awaitExpiry{id},
		w.call("root", pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: []byte("a/1")}),
	)
}

// initialPermissions are the initial permissions of the role r1.
var initialPermissions = []*authpb.Permission{
	{PermType: authpb.Permission_READWRITE, Key: []byte("a"), RangeEnd: []byte("c")},
	{PermType: authpb.Permission_READ, Key: []byte("k/"), RangeEnd: []byte("k0")},
	{PermType: authpb.Permission_WRITE, Key: []byte("k/1"), RangeEnd: []byte("k/3")},
}

// toggleAuth enables or disables authentication. It closes all watches first, because MetaStore would cancel
// anonymous ones and etcd would not.
func (w *workload) toggleAuth() {
	w.t.Helper()
	w.compareWatchers()
	w.play(closeWatches{})
	defer w.watchAll()
	if w.g.authEnabled {
		w.play(w.call("root", pb.Auth_AuthDisable_FullMethodName, &pb.AuthDisableRequest{}))
		return
	}
	steps := []step{
		w.call("", pb.Auth_UserAdd_FullMethodName, &pb.AuthUserAddRequest{Name: "root", Password: "root"}),
		w.call("", pb.Auth_RoleAdd_FullMethodName, &pb.AuthRoleAddRequest{Name: "root"}),
		w.call("", pb.Auth_UserGrantRole_FullMethodName, &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"}),
		w.call("", pb.Auth_RoleAdd_FullMethodName, &pb.AuthRoleAddRequest{Name: "r1"}),
	}
	for _, r := range initialPermissions {
		steps = append(steps, w.call("", pb.Auth_RoleGrantPermission_FullMethodName,
			&pb.AuthRoleGrantPermissionRequest{Name: "r1", Perm: r}))
	}
	for _, u := range [][2]string{{"u1", "r1"}, {"u2", "r1"}, {witness, "root"}} {
		steps = append(steps,
			w.call("", pb.Auth_UserAdd_FullMethodName, &pb.AuthUserAddRequest{Name: u[0], Password: u[0]}),
			w.call("", pb.Auth_UserGrantRole_FullMethodName, &pb.AuthUserGrantRoleRequest{User: u[0], Role: u[1]}))
	}
	steps = append(steps, w.call("", pb.Auth_AuthEnable_FullMethodName, &pb.AuthEnableRequest{}))
	for _, user := range []string{"root", "u1", "u2", witness} {
		steps = append(steps, w.call("", pb.Auth_Authenticate_FullMethodName, &pb.AuthenticateRequest{Name: user, Password: user}))
	}
	w.play(steps...)
}

// count returns how many events in history the watcher receives, starting at v.from.
func (v *watcher) count(history []*mvccpb.Event) int {
	n := 0
	for _, e := range history {
		if e.Kv.ModRevision >= v.from && v.wants(e) {
			n++
		}
	}
	return n
}

func (v *watcher) wants(e *mvccpb.Event) bool {
	for _, f := range v.request.Filters {
		if f == pb.WatchCreateRequest_NOPUT && e.Type == mvccpb.Event_PUT ||
			f == pb.WatchCreateRequest_NODELETE && e.Type == mvccpb.Event_DELETE {
			return false
		}
	}
	key, end := v.request.Key, v.request.RangeEnd
	switch {
	case len(end) == 0 && len(key) == 0:
		return bytes.Equal(e.Kv.Key, []byte{0})
	case len(end) == 0:
		return bytes.Equal(e.Kv.Key, key)
	case bytes.Equal(end, []byte{0}):
		return bytes.Compare(e.Kv.Key, key) >= 0
	}
	return bytes.Compare(e.Kv.Key, key) >= 0 && bytes.Compare(e.Kv.Key, end) < 0
}

// checkErrorCoverage checks that a long run has triggered every expected error.
func (w *workload) checkErrorCoverage() {
	w.t.Helper()
	for _, want := range []error{
		rpctypes.ErrGRPCCompacted, rpctypes.ErrGRPCFutureRev, rpctypes.ErrGRPCKeyNotFound, rpctypes.ErrGRPCDuplicateKey,
		rpctypes.ErrGRPCValueProvided, rpctypes.ErrGRPCLeaseProvided, rpctypes.ErrGRPCLeaseNotFound, rpctypes.ErrGRPCLeaseExist,
		rpctypes.ErrGRPCLeaseTTLTooLarge, rpctypes.ErrGRPCNoSpace, rpctypes.ErrGRPCCorrupt, rpctypes.ErrGRPCUserEmpty,
		rpctypes.ErrGRPCPermissionDenied, rpctypes.ErrGRPCInvalidAuthToken, rpctypes.ErrGRPCAuthFailed,
		rpctypes.ErrGRPCMemberNotFound, rpctypes.ErrGRPCMemberBadURLs,
	} {
		if text := status.Convert(want).Message(); w.errorsSeen[text] == 0 {
			w.t.Errorf("the run never met %q", text)
		}
	}
}
