package differential

import (
	"bytes"
	"flag"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"metastore.io/metastore/hack/test/prereq"
)

var malformedOps = flag.Int("difftest.odd", 6_000, "number of malformed requests to send")

// malformedSeed returns a fixed seed unless -difftest.seed is given, because a short run has to trigger many
// different errors.
func malformedSeed() uint64 { return max(*seed, 1) }

// runAndCompare runs the steps in order on all servers concurrently, checks that the results are the same,
// and returns etcd's.
func runAndCompare(t testing.TB, servers []*server, steps ...step) []result {
	t.Helper()
	results := make([][]result, len(servers))
	var all sync.WaitGroup
	for i, s := range servers {
		all.Go(func() {
			for _, step := range steps {
				results[i] = append(results[i], step.play(t.Context(), s))
			}
		})
	}
	all.Wait()
	for n, step := range steps {
		want := results[0][n]
		for i, s := range servers[1:] {
			if what := difference(want, results[i+1][n]); what != "" {
				t.Errorf("%s differs:\n%v\n%s:\n     %v\netcd:\n     %v", what, step, s.name, results[i+1][n], want)
			}
		}
	}
	return results[0]
}

// malformedRun is the state of one run of malformed requests.
type malformedRun struct {
	t       testing.TB
	servers []*server
	gen     malformedGenerator
	names   []string // the names of all methods
	// authEnabled is set once authentication is enabled.
	authEnabled bool
	// compactions has the target revision of each compaction.
	compactions []int64
	// skipped counts the requests that were not sent, by reason. errorsSeen counts the errors by message.
	skipped, errorsSeen map[string]int
	sent                int
}

func startMalformedRun(t testing.TB) *malformedRun {
	t.Helper()
	o := &malformedRun{
		t: t, servers: startServers(t, serverOptions{}), gen: malformedGenerator{rand.New(rand.NewPCG(malformedSeed(), 1))},
		skipped: map[string]int{}, errorsSeen: map[string]int{},
	}
	for name := range methods {
		o.names = append(o.names, name)
	}
	slices.Sort(o.names)
	return o
}

// Malformed requests get the same response or error as in etcd, and leave the same state.
func TestSoakMalformedRequestsMatchEtcd(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	o := startMalformedRun(t)
	o.play(*malformedOps / 2)
	o.enableAuth()
	o.play(*malformedOps - *malformedOps/2)
	t.Logf("seed %d: %d requests; not sent: %v", malformedSeed(), o.sent, o.skipped)
	t.Logf("%d different errors: %v", len(o.errorsSeen), o.errorsSeen)
	for _, want := range []error{
		rpctypes.ErrGRPCEmptyKey, rpctypes.ErrGRPCInvalidSortOption, rpctypes.ErrGRPCKeyNotFound, rpctypes.ErrGRPCCompacted,
		rpctypes.ErrGRPCFutureRev, rpctypes.ErrGRPCLeaseTTLTooLarge, rpctypes.ErrGRPCLeaseNotFound, rpctypes.ErrGRPCUserEmpty,
		rpctypes.ErrGRPCRoleEmpty, rpctypes.ErrGRPCPermissionNotGiven, rpctypes.ErrGRPCPermissionDenied,
		rpctypes.ErrGRPCInvalidAuthToken, rpctypes.ErrGRPCMemberNotFound, rpctypes.ErrGRPCMemberBadURLs,
		rpctypes.ErrGRPCBadLeaderTransferee, rpctypes.ErrGRPCWrongDowngradeVersionFormat,
	} {
		if text := status.Convert(want).Message(); !t.Failed() && o.errorsSeen[text] == 0 {
			t.Errorf("the run never met %q", text)
		}
	}
}

// FuzzOddRequests compares the responses to fuzzed requests. A difference may depend on earlier requests in
// the same run.
func FuzzOddRequests(f *testing.F) {
	o := startMalformedRun(f)
	for n := range 200 {
		method := n % len(o.names)
		f.Add(uint8(method), o.gen.body(methods[o.names[method]].input.Descriptor()))
	}
	f.Fuzz(func(t *testing.T, method uint8, body []byte) {
		c := rawCall{method: o.names[int(method)%len(o.names)], body: body}
		if o.skipReason(c) != "" {
			return
		}
		o.observe(c, runAndCompare(t, o.servers, append([]step{c}, o.undoSteps(c.request())...)...)[0])
	})
}

func (o *malformedRun) play(n int) {
	o.t.Helper()
	for ; n > 0 && !o.t.Failed(); n -= 50 {
		var steps []step
		for range 50 {
			c := o.next()
			steps = append(append(steps, c), o.undoSteps(c.request())...)
		}
		o.sent += len(steps)
		for i, a := range runAndCompare(o.t, o.servers, steps...) {
			o.observe(steps[i], a)
		}
	}
}

// malformedMetadata is unusual gRPC metadata to send with a request.
var malformedMetadata = [][]string{
	{"token", "nobody's"}, {"token", ""}, {"token", "a.1"}, {"token", "a.b.c"}, {"token", "x.99999999999999999999"},
	{"token", "1", "token", "2"}, {"authorization", "Bearer x"}, {"authorization", ""}, {"Token", "T"},
	{"hasleader", "true"}, {"hasleader", "perhaps"}, {"hasleader", ""}, {"client-api-version", "2.0"},
	{"client-api-version", ""}, {"grpcgateway-accept", "x"}, {"x-bin", "\x00\xff"},
}

func (o *malformedRun) next() rawCall {
	for {
		name := pickRandom(o.gen.rng, o.names)
		if o.gen.chance(50) { // Favor the methods with the most complex requests.
			name = pickRandom(o.gen.rng, []string{
				pb.KV_Range_FullMethodName, pb.KV_Put_FullMethodName, pb.KV_Txn_FullMethodName, pb.Watch_Watch_FullMethodName,
			})
		}
		c := rawCall{method: name, body: o.gen.body(methods[name].input.Descriptor())}
		if o.authEnabled {
			c.as = pickRandom(o.gen.rng, []string{"root", "root", "u1", "u1", ""})
		}
		if o.gen.chance(10) {
			c.md = pickRandom(o.gen.rng, malformedMetadata)
		}
		why := o.skipReason(c)
		if why == "" {
			return c
		}
		o.skipped[why]++
	}
}

// undoSteps returns steps that immediately undo a request that would change all later responses, or whose
// effect would expire at an unpredictable time.
func (o *malformedRun) undoSteps(r proto.Message) []step {
	switch r := r.(type) {
	case *pb.AlarmRequest:
		if r.Action == pb.AlarmRequest_ACTIVATE {
			off := &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, MemberID: r.MemberID, Alarm: r.Alarm}
			return []step{call{"root", pb.Maintenance_Alarm_FullMethodName, off}}
		}
	case *pb.LeaseGrantRequest:
		if r.TTL < 1_000_000 && r.ID != 0 {
			return []step{call{"root", pb.Lease_LeaseRevoke_FullMethodName, &pb.LeaseRevokeRequest{ID: r.ID}}}
		}
	}
	return nil
}

func (o *malformedRun) observe(s step, a result) {
	if a.err != nil {
		o.errorsSeen[status.Convert(a.err).Message()]++
		return
	}
	if c, ok := s.(rawCall); ok {
		if r, ok := c.request().(*pb.CompactionRequest); ok {
			o.compactions = append(o.compactions, r.Revision)
		}
	}
}

// skipReason returns why a call must not be sent, or "". Such a call would crash etcd, which runs in this
// process, or make later responses differ.
func (o *malformedRun) skipReason(c rawCall) string {
	r := c.request()
	if o.authEnabled && hasReversedRange(r) {
		return "etcd's response depends on the shape of its permission tree"
	}
	switch r := r.(type) {
	case *pb.TxnRequest:
		if usesIgnoreFlags(r) && hasOpenEndedDelete(r) {
			return "etcd misses that the delete covers the same key, and panics"
		}
	case *pb.AlarmRequest:
		if _, ok := pb.AlarmRequest_AlarmAction_name[int32(r.Action)]; !ok {
			return "etcd panics on an unknown alarm action"
		}
	case *pb.MemberAddRequest:
		if !r.IsLearner {
			return "adding a second voter would lose the quorum"
		}
	case *pb.DowngradeRequest:
		if r.Action == pb.DowngradeRequest_ENABLE {
			return "the versions change asynchronously"
		}
	case *pb.CompactionRequest:
		if r.Revision == 0 && len(o.compactions) == 0 {
			return "etcd accepts revision 0 and stores a hash for it"
		}
	case *pb.HashKVRequest:
		if slices.Contains(o.compactions, r.Revision) {
			return "etcd returns the hash that it computed during the compaction"
		}
	case *pb.LeaseGrantRequest:
		if r.TTL < 1_000_000 && r.ID == 0 {
			return "the lease would expire during the run"
		}
	case *pb.AuthDisableRequest:
		if o.authEnabled {
			return "authentication must stay enabled"
		}
	case *v3electionpb.LeaderRequest:
		if c.method == v3electionpb.Election_Observe_FullMethodName {
			return "the stream would never end"
		}
	case *v3lockpb.LockRequest:
		return lockSkipReason(r.Lease)
	case *v3electionpb.CampaignRequest:
		return lockSkipReason(r.Lease)
	case *v3electionpb.ProclaimRequest:
		if r.Leader != nil && r.Leader.Lease == 0 {
			return skipServerLease
		}
	}
	return ""
}

const skipServerLease = "the key would have a server-chosen lease ID"

// lockSkipReason returns why a lock request must not be sent, or "". Only lease 7 acquires locks, so that no
// request blocks on another owner.
func lockSkipReason(lease int64) string {
	if lease == 0 {
		return skipServerLease
	}
	if lease != 7 {
		return "it would wait for the owner of lease 7"
	}
	return ""
}

// hasReversedRange reports whether any range in a message ends at or before its start key.
func hasReversedRange(m proto.Message) bool {
	if m == nil {
		return false
	}
	found := false
	var walk func(protoreflect.Message)
	walk = func(m protoreflect.Message) {
		if r, ok := m.Interface().(interface {
			GetKey() []byte
			GetRangeEnd() []byte
		}); ok {
			end := r.GetRangeEnd()
			found = found || len(end) > 0 && !bytes.Equal(end, []byte{0}) && bytes.Compare(r.GetKey(), end) >= 0
		}
		m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
			switch {
			case f.Message() == nil || f.IsMap():
			case f.IsList():
				for i := range v.List().Len() {
					walk(v.List().Get(i).Message())
				}
			default:
				walk(v.Message())
			}
			return true
		})
	}
	walk(m.ProtoReflect())
	return found
}

// anyOp reports whether match returns true for any operation of a transaction, including nested transactions.
func anyOp(t *pb.TxnRequest, match func(*pb.RequestOp) bool) bool {
	return slices.ContainsFunc(slices.Concat(t.GetSuccess(), t.GetFailure()), func(op *pb.RequestOp) bool {
		return match(op) || op.GetRequestTxn() != nil && anyOp(op.GetRequestTxn(), match)
	})
}

func usesIgnoreFlags(t *pb.TxnRequest) bool {
	return anyOp(t, func(op *pb.RequestOp) bool {
		return op.GetRequestPut().GetIgnoreValue() || op.GetRequestPut().GetIgnoreLease()
	})
}

func hasOpenEndedDelete(t *pb.TxnRequest) bool {
	return anyOp(t, func(op *pb.RequestOp) bool {
		return bytes.Equal(op.GetRequestDeleteRange().GetRangeEnd(), []byte{0})
	})
}

// enableAuth creates the test users and enables authentication.
func (o *malformedRun) enableAuth() {
	o.t.Helper()
	o.authEnabled = true
	const root = "root"
	runAndCompare(o.t, o.servers,
		call{"", pb.Auth_UserAdd_FullMethodName, &pb.AuthUserAddRequest{Name: root, Password: root}},
		call{"", pb.Auth_RoleAdd_FullMethodName, &pb.AuthRoleAddRequest{Name: root}},
		call{"", pb.Auth_UserGrantRole_FullMethodName, &pb.AuthUserGrantRoleRequest{User: root, Role: root}},
		call{"", pb.Auth_UserDelete_FullMethodName, &pb.AuthUserDeleteRequest{Name: "u1"}},
		call{"", pb.Auth_RoleDelete_FullMethodName, &pb.AuthRoleDeleteRequest{Role: "r1"}},
		call{"", pb.Auth_UserAdd_FullMethodName, &pb.AuthUserAddRequest{Name: "u1", Password: "u1"}},
		call{"", pb.Auth_RoleAdd_FullMethodName, &pb.AuthRoleAddRequest{Name: "r1"}},
		call{"", pb.Auth_UserGrantRole_FullMethodName, &pb.AuthUserGrantRoleRequest{User: "u1", Role: "r1"}},
		call{"", pb.Auth_RoleGrantPermission_FullMethodName, &pb.AuthRoleGrantPermissionRequest{
			Name: "r1", Perm: &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte("a"), RangeEnd: []byte("c")}}},
		call{"", pb.Auth_AuthEnable_FullMethodName, &pb.AuthEnableRequest{}},
		call{"", pb.Auth_Authenticate_FullMethodName, &pb.AuthenticateRequest{Name: root, Password: root}},
		call{"", pb.Auth_Authenticate_FullMethodName, &pb.AuthenticateRequest{Name: "u1", Password: "u1"}},
	)
}
