package dashboard

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/prototext"
)

const (
	// unknown is displayed in place of an unavailable value.
	unknown = "–"
	// maxRateAge is the maximum age of the previous poll for computing a rate.
	maxRateAge = time.Minute
	// quotaWarningPercent is the quota usage at which the page shows a warning.
	quotaWarningPercent = 80
)

// health is the severity of the summary. Its values are CSS class names.
type health string

const (
	healthGood    health = "good"
	healthWarning health = "warning"
	healthBad     health = "bad"
)

// view is the data for the page template.
type view struct {
	Time, ClusterID, Summary string
	Health                   health
	Alarms, Problems         []string
	Members                  []memberRow
	Groups                   []groupRow
	Keyspaces                []keyspaceRow
}

type memberRow struct {
	Name, ID, URL, Role string
	// Complaints holds the errors in the member's own status, excluding alarms.
	Complaints []string
	// Failure explains why the member did not respond. If it is set, the following fields are empty.
	Failure            string
	Lag, Reads, Writes string
	Use                quotaUsage
}

type groupRow struct{ ID, Leader, Keyspaces, Size, Entries string }

type keyspaceRow struct {
	Name, Group, Keys, Revision, Writes, Leases, State string
	Use                                                quotaUsage
}

// quotaUsage is a size relative to its quota.
type quotaUsage struct {
	Text string
	// Percent is negative if there is no quota.
	Percent int64
}

func newQuotaUsage(sizeBytes, quotaBytes int64) quotaUsage {
	if quotaBytes <= 0 {
		return quotaUsage{formatSize(sizeBytes), -1}
	}
	return quotaUsage{formatSize(sizeBytes) + " of " + formatSize(quotaBytes), int64(min(100, 100*float64(sizeBytes)/float64(quotaBytes)))}
}

func formatSize(bytes int64) string { return humanize.IBytes(uint64(max(bytes, 0))) }

// viewBuilder builds a view. It computes rates from the difference between two polls.
type viewBuilder struct{ now, before *pollResult }

func buildView(now, before *pollResult) view {
	if before == nil || now.at.Sub(before.at) > maxRateAge {
		before = &pollResult{}
	}
	w := viewBuilder{now, before}
	v := view{
		Time: now.at.UTC().Format(time.DateTime) + " UTC", Problems: slices.Clone(now.problems),
		Alarms: w.alarms(), Members: w.members(), Groups: w.groups(), Keyspaces: w.keyspaces(),
	}
	if now.source != nil {
		v.ClusterID = fmt.Sprintf("%x", now.source.Header.ClusterId)
	} else {
		for _, url := range slices.Sorted(maps.Keys(now.failures)) {
			v.Problems = append(v.Problems, url+": "+describeError(now.failures[url]))
		}
	}
	v.Health, v.Summary = w.summary(&v)
	return v
}

func (w viewBuilder) summary(v *view) (health, string) {
	unreachable := 0
	for _, m := range v.Members {
		if m.Failure != "" {
			unreachable++
		}
	}
	failures := slices.Collect(maps.Values(w.now.failures))
	switch {
	case w.now.source == nil && slices.ContainsFunc(failures, isAuthError):
		return healthBad, "The members denied access to the dashboard"
	case w.now.source == nil && !slices.Contains(failures, errNoLeader):
		return healthBad, "No member is responding"
	case !slices.ContainsFunc(slices.Collect(maps.Values(w.now.statuses)), func(a *memberStatus) bool { return a.Leader != 0 }):
		return healthBad, "The cluster has no leader"
	case len(v.Alarms) > 0:
		return healthBad, "The cluster has an active alarm"
	case unreachable > 0:
		return healthWarning, fmt.Sprintf("%d of %d members are responding", len(v.Members)-unreachable, len(v.Members))
	case slices.ContainsFunc(v.Members, func(m memberRow) bool { return len(m.Complaints) > 0 }):
		return healthWarning, "A member has no leader"
	case len(v.Problems) > 0:
		return healthWarning, "Some data is unavailable"
	case slices.ContainsFunc(v.Members, func(m memberRow) bool { return m.Use.Percent >= quotaWarningPercent }),
		slices.ContainsFunc(v.Keyspaces, func(k keyspaceRow) bool { return k.Use.Percent >= quotaWarningPercent }):
		return healthWarning, "A quota is nearly reached"
	}
	return healthGood, "All members are healthy"
}

// rate formats a counter's increase per second. A decrease means that the member restarted, so the rate is
// unknown.
func (w viewBuilder) rate(now, before float64) string {
	if now < before {
		return unknown
	}
	perSecond := (now - before) / w.now.at.Sub(w.before.at).Seconds()
	if perSecond > 0 && perSecond < 10 {
		return fmt.Sprintf("%.1f", perSecond)
	}
	return humanize.Comma(int64(perSecond + 0.5))
}

// memberName returns a member's name, or its ID if it has no name.
func (w viewBuilder) memberName(id uint64) string {
	for _, m := range w.now.members {
		if m.ID == id && m.Name != "" {
			return m.Name
		}
	}
	return fmt.Sprintf("%x", id)
}

// parseAlarm parses an entry of StatusResponse.Errors. It returns nil if the entry is not an alarm.
func parseAlarm(text string) *pb.AlarmMember {
	a := &pb.AlarmMember{}
	if prototext.Unmarshal([]byte(text), a) != nil {
		return nil
	}
	return a
}

// alarms describes the active alarms of the cluster and its keyspaces.
func (w viewBuilder) alarms() (all []string) {
	if w.now.source == nil {
		return nil
	}
	for _, text := range w.now.source.Errors {
		a := parseAlarm(text)
		if a == nil {
			continue
		}
		where := "the cluster"
		if a.MemberID != 0 {
			where = "member " + w.memberName(a.MemberID)
		}
		all = append(all, describeAlarm(a.Alarm.String(), where))
	}
	for _, k := range w.now.keyspaces {
		for _, alarm := range k.Alarms {
			all = append(all, describeAlarm(alarm, "keyspace "+k.Name))
		}
	}
	return all
}

func describeAlarm(alarm, where string) string {
	meaning := map[string]string{
		pb.AlarmType_NOSPACE.String(): ": the quota is exceeded, and puts are rejected",
		pb.AlarmType_CORRUPT.String(): ": the members' data is inconsistent, and reads and writes are rejected",
	}
	return alarm + " in " + where + meaning[alarm]
}

func (w viewBuilder) members() (rows []memberRow) {
	for _, m := range w.now.members {
		row := memberRow{Name: w.memberName(m.ID), ID: fmt.Sprintf("%x", m.ID), URL: strings.Join(m.ClientURLs, " "), Role: unknown}
		a := w.now.statuses[m.ID]
		switch {
		case m.IsLearner:
			row.Role = "learner"
		case a != nil && a.Leader == m.ID:
			row.Role = "leader"
		case a != nil && a.Leader != 0:
			row.Role = "follower"
		}
		if a == nil {
			row.Failure = w.describeFailure(m)
		} else {
			row.Use, row.Reads, row.Writes = newQuotaUsage(a.DbSizeInUse, a.DbSizeQuota), unknown, unknown
			row.Complaints = slices.DeleteFunc(slices.Clone(a.Errors), func(text string) bool { return parseAlarm(text) != nil })
			row.Lag = humanize.Comma(int64(w.now.source.RaftAppliedIndex - a.RaftAppliedIndex))
			if prev := w.before.statuses[m.ID]; prev != nil && prev.metrics != nil && a.metrics != nil {
				row.Reads, row.Writes = w.rate(a.metrics.reads, prev.metrics.reads), w.rate(a.metrics.writes, prev.metrics.writes)
			}
		}
		rows = append(rows, row)
	}
	slices.SortFunc(rows, func(a, b memberRow) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	return rows
}

func (w viewBuilder) describeFailure(m *pb.Member) string {
	if len(m.ClientURLs) == 0 {
		return "has not started yet"
	}
	for _, url := range m.ClientURLs {
		if err := w.now.failures[url]; err != nil {
			return "not responding: " + describeError(err)
		}
	}
	return "not responding: its URL reaches a different member"
}

func (w viewBuilder) groups() (rows []groupRow) {
	before := map[uint32]uint64{}
	for _, g := range w.before.groups {
		before[g.Id] = g.RaftAppliedIndex
	}
	for _, g := range w.now.groups {
		row := groupRow{ID: fmt.Sprint(g.Id), Leader: "none", Keyspaces: humanize.Comma(g.Keyspaces), Size: formatSize(g.SizeBytes), Entries: unknown}
		if g.Id == 1 { // the count excludes the default keyspace
			row.Keyspaces = humanize.Comma(g.Keyspaces + 1)
		}
		if g.Leader != 0 {
			row.Leader = w.memberName(g.Leader)
		}
		if prev, ok := before[g.Id]; ok {
			row.Entries = w.rate(float64(g.RaftAppliedIndex), float64(prev))
		}
		rows = append(rows, row)
	}
	return rows
}

func (w viewBuilder) keyspaces() (rows []keyspaceRow) {
	if w.now.source == nil {
		return nil
	}
	before := map[uint32]int64{}
	for _, k := range w.before.keyspaces {
		before[k.Id] = k.Revision
	}
	for _, k := range w.now.keyspaces {
		row := keyspaceRow{
			Name: k.Name, Group: fmt.Sprint(k.Group), Keys: humanize.Comma(k.Keys), Revision: humanize.Comma(k.Revision), Writes: unknown,
			Leases: humanize.Comma(k.Leases), State: strings.Join(k.Alarms, " "), Use: newQuotaUsage(k.SizeBytes, k.QuotaBytes),
		}
		if k.Importing {
			row.State = "being imported"
		}
		if prev, ok := before[k.Id]; ok {
			row.Writes = w.rate(float64(k.Revision), float64(prev))
		}
		rows = append(rows, row)
	}
	slices.SortFunc(rows, func(a, b keyspaceRow) int { return cmp.Compare(a.Name, b.Name) })
	return append([]keyspaceRow{w.defaultKeyspace()}, rows...)
}

// defaultKeyspace returns the default keyspace's row, from the Status response. It omits the key count, which
// would require permission to read the keys.
func (w viewBuilder) defaultKeyspace() keyspaceRow {
	now := w.now.source.Header
	row := keyspaceRow{Name: "default", Group: "1", Keys: unknown, Revision: humanize.Comma(now.Revision), Writes: unknown, Leases: unknown, Use: quotaUsage{unknown, -1}}
	if prev := w.before.source; prev != nil && prev.Header.ClusterId == now.ClusterId {
		row.Writes = w.rate(float64(now.Revision), float64(prev.Header.Revision))
	}
	return row
}
