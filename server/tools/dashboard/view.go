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

	"metastore.io/metastore/server/tools/topview"
)

const (
	// unknownValuePlaceholder is displayed in place of an unavailable value.
	unknownValuePlaceholder = "–"
	// maxRateSampleAge is the maximum age of the previous poll for computing request rates. If that poll is
	// older, the page shows no rates.
	maxRateSampleAge = time.Minute
	// quotaWarningPercent is the quota usage at which the page shows a warning.
	quotaWarningPercent = 80
)

// healthSeverity classifies the cluster's health in the page's summary line. Its values are CSS class names.
type healthSeverity string

const (
	healthSeverityGood    healthSeverity = "good"
	healthSeverityWarning healthSeverity = "warning"
	healthSeverityBad     healthSeverity = "bad"
)

// pageView is the data for the page template.
type pageView struct {
	Time, ClusterID, Summary string
	Health                   healthSeverity
	Alarms, Problems         []string
	Members                  []memberRow
	Groups                   []groupRow
	Keyspaces                []keyspaceRow
	Top                      *topview.View
	Usage                    *usageView
}

type memberRow struct {
	Name, ID, URL, Role string
	// Complaints holds the errors from the member's Status response, excluding alarms.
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

// quotaUsage describes how much of a storage quota is used.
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

// pageViewBuilder builds the data for the page template. It computes rates from the difference between two
// polls.
type pageViewBuilder struct{ currentPoll, previousPoll *pollResult }

func buildPageView(now, before *pollResult) pageView {
	if before == nil || now.polledAt.Sub(before.polledAt) > maxRateSampleAge {
		before = &pollResult{}
	}
	w := pageViewBuilder{now, before}
	v := pageView{
		Time: now.polledAt.UTC().Format(time.DateTime) + " UTC", Problems: slices.Clone(now.listErrorMessages),
		Alarms: w.describeAlarms(), Members: w.buildMemberRows(), Groups: w.buildGroupRows(), Keyspaces: w.buildKeyspaceRows(),
	}
	if now.mostUpToDateStatus != nil {
		v.ClusterID = fmt.Sprintf("%x", now.mostUpToDateStatus.Header.ClusterId)
	} else {
		for _, url := range slices.Sorted(maps.Keys(now.errorByURL)) {
			v.Problems = append(v.Problems, url+": "+describeError(now.errorByURL[url]))
		}
	}
	v.Health, v.Summary = w.summarizeHealth(&v)
	return v
}

func (w pageViewBuilder) summarizeHealth(v *pageView) (healthSeverity, string) {
	unreachable := 0
	for _, m := range v.Members {
		if m.Failure != "" {
			unreachable++
		}
	}
	failures := slices.Collect(maps.Values(w.currentPoll.errorByURL))
	switch {
	case w.currentPoll.mostUpToDateStatus == nil && slices.ContainsFunc(failures, isAuthError):
		return healthSeverityBad, "The members denied access to the dashboard"
	case w.currentPoll.mostUpToDateStatus == nil && !slices.Contains(failures, errNoLeader):
		return healthSeverityBad, "No member is responding"
	case !slices.ContainsFunc(slices.Collect(maps.Values(w.currentPoll.statusByMemberID)),
		func(a *memberStatus) bool { return a.Leader != 0 }):
		return healthSeverityBad, "The cluster has no leader"
	case len(v.Alarms) > 0:
		return healthSeverityBad, "The cluster has an active alarm"
	case unreachable > 0:
		return healthSeverityWarning, fmt.Sprintf("%d of %d members are responding", len(v.Members)-unreachable, len(v.Members))
	case slices.ContainsFunc(v.Members, func(m memberRow) bool { return len(m.Complaints) > 0 }):
		return healthSeverityWarning, "A member has no leader"
	case len(v.Problems) > 0:
		return healthSeverityWarning, "Some data is unavailable"
	case slices.ContainsFunc(v.Members, func(m memberRow) bool { return m.Use.Percent >= quotaWarningPercent }),
		slices.ContainsFunc(v.Keyspaces, func(k keyspaceRow) bool { return k.Use.Percent >= quotaWarningPercent }):
		return healthSeverityWarning, "A quota is nearly reached"
	}
	return healthSeverityGood, "All members are healthy"
}

// formatRate formats a counter's increase per second. A decrease means that the member restarted, so the rate is
// unknown.
func (w pageViewBuilder) formatRate(now, before float64) string {
	if now < before {
		return unknownValuePlaceholder
	}
	perSecond := (now - before) / w.currentPoll.polledAt.Sub(w.previousPoll.polledAt).Seconds()
	if perSecond > 0 && perSecond < 10 {
		return fmt.Sprintf("%.1f", perSecond)
	}
	return humanize.Comma(int64(perSecond + 0.5))
}

// memberName returns a member's name, or its ID if it has no name.
func (w pageViewBuilder) memberName(id uint64) string {
	for _, m := range w.currentPoll.members {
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

// describeAlarms describes the active alarms of the cluster and its keyspaces.
func (w pageViewBuilder) describeAlarms() (all []string) {
	if w.currentPoll.mostUpToDateStatus == nil {
		return nil
	}
	for _, text := range w.currentPoll.mostUpToDateStatus.Errors {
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
	for _, k := range w.currentPoll.keyspaces {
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

func (w pageViewBuilder) buildMemberRows() (rows []memberRow) {
	for _, m := range w.currentPoll.members {
		row := memberRow{
			Name: w.memberName(m.ID), ID: fmt.Sprintf("%x", m.ID), URL: strings.Join(m.ClientURLs, " "), Role: unknownValuePlaceholder,
		}
		a := w.currentPoll.statusByMemberID[m.ID]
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
			row.Use = newQuotaUsage(a.DbSizeInUse, a.DbSizeQuota)
			row.Reads = unknownValuePlaceholder
			row.Writes = unknownValuePlaceholder
			row.Complaints = slices.DeleteFunc(slices.Clone(a.Errors), func(text string) bool { return parseAlarm(text) != nil })
			row.Lag = humanize.Comma(int64(w.currentPoll.mostUpToDateStatus.RaftAppliedIndex - a.RaftAppliedIndex))
			if prev := w.previousPoll.statusByMemberID[m.ID]; prev != nil && prev.metrics != nil && a.metrics != nil {
				row.Reads = w.formatRate(a.metrics.readRPCCount, prev.metrics.readRPCCount)
				row.Writes = w.formatRate(a.metrics.writeRPCCount, prev.metrics.writeRPCCount)
			}
		}
		rows = append(rows, row)
	}
	slices.SortFunc(rows, func(a, b memberRow) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	return rows
}

func (w pageViewBuilder) describeFailure(m *pb.Member) string {
	if len(m.ClientURLs) == 0 {
		return "has not started yet"
	}
	for _, url := range m.ClientURLs {
		if err := w.currentPoll.errorByURL[url]; err != nil {
			return "not responding: " + describeError(err)
		}
	}
	return "not responding: its URL reaches a different member"
}

func (w pageViewBuilder) buildGroupRows() (rows []groupRow) {
	before := map[uint32]uint64{}
	for _, g := range w.previousPoll.groups {
		before[g.Id] = g.RaftAppliedIndex
	}
	for _, g := range w.currentPoll.groups {
		row := groupRow{
			ID: fmt.Sprint(g.Id), Leader: "none", Keyspaces: humanize.Comma(g.Keyspaces),
			Size: formatSize(g.SizeBytes), Entries: unknownValuePlaceholder,
		}
		if g.Id == 1 { // Add one for the default keyspace, which is in group 1 but is not included in the server's count.
			row.Keyspaces = humanize.Comma(g.Keyspaces + 1)
		}
		if g.Leader != 0 {
			row.Leader = w.memberName(g.Leader)
		}
		if prev, ok := before[g.Id]; ok {
			row.Entries = w.formatRate(float64(g.RaftAppliedIndex), float64(prev))
		}
		rows = append(rows, row)
	}
	return rows
}

func (w pageViewBuilder) buildKeyspaceRows() (rows []keyspaceRow) {
	if w.currentPoll.mostUpToDateStatus == nil {
		return nil
	}
	before := map[uint32]int64{}
	for _, k := range w.previousPoll.keyspaces {
		before[k.Id] = k.Revision
	}
	for _, k := range w.currentPoll.keyspaces {
		row := keyspaceRow{
			Name: k.Name, Group: fmt.Sprint(k.Group), Keys: humanize.Comma(k.Keys),
			Revision: humanize.Comma(k.Revision), Writes: unknownValuePlaceholder,
			Leases: humanize.Comma(k.Leases), State: strings.Join(k.Alarms, " "), Use: newQuotaUsage(k.SizeBytes, k.QuotaBytes),
		}
		if k.Importing {
			row.State = "being imported"
		} else if k.Reloading {
			row.State = "loading a snapshot"
		}
		if prev, ok := before[k.Id]; ok {
			row.Writes = w.formatRate(float64(k.Revision), float64(prev))
		}
		rows = append(rows, row)
	}
	slices.SortFunc(rows, func(a, b keyspaceRow) int { return cmp.Compare(a.Name, b.Name) })
	return append([]keyspaceRow{w.buildDefaultKeyspaceRow()}, rows...)
}

// buildDefaultKeyspaceRow returns the default keyspace's row, from the Status response. It omits the key count, which
// would require permission to read the keys.
func (w pageViewBuilder) buildDefaultKeyspaceRow() keyspaceRow {
	now := w.currentPoll.mostUpToDateStatus.Header
	row := keyspaceRow{
		Name: "default", Group: "1", Keys: unknownValuePlaceholder, Revision: humanize.Comma(now.Revision),
		Writes: unknownValuePlaceholder, Leases: unknownValuePlaceholder, Use: quotaUsage{unknownValuePlaceholder, -1},
	}
	if prev := w.previousPoll.mostUpToDateStatus; prev != nil && prev.Header.ClusterId == now.ClusterId {
		row.Writes = w.formatRate(float64(now.Revision), float64(prev.Header.Revision))
	}
	return row
}
