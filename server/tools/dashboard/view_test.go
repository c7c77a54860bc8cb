package dashboard

import (
	"errors"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// twoMembers returns a poll result of a healthy cluster, taken the given number of seconds after the first
// poll.
func twoMembers(seconds int64) *survey {
	v := &survey{at: time.Unix(seconds, 0), answers: map[uint64]*answer{}, failures: map[string]error{}}
	for _, id := range []uint64{1, 2} {
		v.members = append(v.members, &pb.Member{ID: id, ClientURLs: []string{"url"}})
		v.answers[id] = &answer{
			StatusResponse: &pb.StatusResponse{Header: &pb.ResponseHeader{MemberId: id}, Leader: 1, DbSizeQuota: 100},
			metrics:        &metrics{reads: 100 * float64(seconds)},
		}
	}
	v.source = v.answers[1]
	return v
}

func TestSummary(t *testing.T) {
	nobody := func(failure error) func(*survey) {
		return func(v *survey) { v.source, v.answers, v.failures["url"] = nil, nil, failure }
	}
	for want, change := range map[string]func(*survey){
		"All members are healthy":                    func(*survey) {},
		"A member has no leader":                     func(v *survey) { v.answers[2].Leader, v.answers[2].Errors = 0, []string{rpctypes.ErrNoLeader.Error()} },
		"A quota is nearly reached":                  func(v *survey) { v.answers[2].DbSizeInUse = 80 },
		"1 of 2 members are responding":              func(v *survey) { delete(v.answers, 2) },
		"The cluster has an active alarm":            func(v *survey) { v.source.Errors = []string{(&pb.AlarmMember{Alarm: pb.AlarmType_CORRUPT}).String()} },
		"The cluster has no leader":                  nobody(errNoLeader),
		"The members denied access to the dashboard": nobody(rpctypes.ErrGRPCUserEmpty),
		"No member is responding":                    nobody(errors.New("connection refused")),
	} {
		v := twoMembers(0)
		change(v)
		if got := viewOf(v, nil); got.Summary != want || (got.Health == good) != (want == "All members are healthy") {
			t.Errorf("got %q, which is %s; want %q", got.Summary, got.Health, want)
		}
	}
}

func TestRates(t *testing.T) {
	restarted := twoMembers(12)
	restarted.answers[1].metrics.reads = 5
	for _, c := range []struct {
		now, before *survey
		want        string
	}{{twoMembers(12), twoMembers(10), "100"}, {twoMembers(12), nil, unknown}, {twoMembers(500), twoMembers(10), unknown}, {restarted, twoMembers(10), unknown}} {
		if got := viewOf(c.now, c.before).Members[0].Reads; got != c.want {
			t.Errorf("at %v: got %s, want %s", c.now.at.Unix(), got, c.want)
		}
	}
}
