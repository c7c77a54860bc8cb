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
func twoMembers(seconds int64) *pollResult {
	v := &pollResult{polledAt: time.Unix(seconds, 0), statusByMemberID: map[uint64]*memberStatus{}, errorByURL: map[string]error{}}
	for _, id := range []uint64{1, 2} {
		v.members = append(v.members, &pb.Member{ID: id, ClientURLs: []string{"url"}})
		v.statusByMemberID[id] = &memberStatus{
			StatusResponse: &pb.StatusResponse{Header: &pb.ResponseHeader{MemberId: id}, Leader: 1, DbSizeQuota: 100},
			metrics:        &memberMetrics{readRPCCount: 100 * float64(seconds)},
		}
	}
	v.mostUpToDateStatus = v.statusByMemberID[1]
	return v
}

func TestSummary(t *testing.T) {
	nobody := func(failure error) func(*pollResult) {
		return func(v *pollResult) { v.mostUpToDateStatus, v.statusByMemberID, v.errorByURL["url"] = nil, nil, failure }
	}
	for want, change := range map[string]func(*pollResult){
		"All members are healthy": func(*pollResult) {},
		"A member has no leader": func(v *pollResult) {
			v.statusByMemberID[2].Leader, v.statusByMemberID[2].Errors = 0, []string{rpctypes.ErrNoLeader.Error()}
		},
		"A quota is nearly reached":     func(v *pollResult) { v.statusByMemberID[2].DbSizeInUse = 80 },
		"1 of 2 members are responding": func(v *pollResult) { delete(v.statusByMemberID, 2) },
		"The cluster has an active alarm": func(v *pollResult) {
			v.mostUpToDateStatus.Errors = []string{(&pb.AlarmMember{Alarm: pb.AlarmType_CORRUPT}).String()}
		},
		"The cluster has no leader":                  nobody(errNoLeader),
		"The members denied access to the dashboard": nobody(rpctypes.ErrGRPCUserEmpty),
		"No member is responding":                    nobody(errors.New("connection refused")),
	} {
		v := twoMembers(0)
		change(v)
		if got := buildPageView(v, nil); got.Summary != want || (got.Health == healthSeverityGood) != (want == "All members are healthy") {
			t.Errorf("got %q, which is %s; want %q", got.Summary, got.Health, want)
		}
	}
}

func TestRates(t *testing.T) {
	restarted := twoMembers(12)
	restarted.statusByMemberID[1].metrics.readRPCCount = 5
	for _, c := range []struct {
		now, before *pollResult
		want        string
	}{
		{twoMembers(12), twoMembers(10), "100"}, {twoMembers(12), nil, unknownValuePlaceholder},
		{twoMembers(500), twoMembers(10), unknownValuePlaceholder}, {restarted, twoMembers(10), unknownValuePlaceholder},
	} {
		if got := buildPageView(c.now, c.before).Members[0].Reads; got != c.want {
			t.Errorf("at %v: got %s, want %s", c.now.polledAt.Unix(), got, c.want)
		}
	}
}
