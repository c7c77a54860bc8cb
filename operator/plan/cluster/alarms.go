package cluster

import (
	"cmp"
	"slices"

	"metastore.io/metastore/api/v1alpha1"
)

// Alarm is an alarm that the cluster has raised.
type Alarm struct {
	Type v1alpha1.AlarmType
	// Member is the member that the alarm names; 0 if it names the whole cluster.
	Member MemberID
}

// corruptMembers removes the members whose data differ from the majority. The members have
// compared their data themselves. Members refuse reads and writes until the alarm is disarmed,
// even after the corrupt member was removed.
func corruptMembers(w *World) *Decision {
	corrupt := map[MemberID]bool{}
	for _, a := range w.Alarms {
		if a.Type == v1alpha1.AlarmCorrupt {
			corrupt[a.Member] = true
		}
	}
	if len(corrupt) == 0 {
		return nil
	}
	var named []Member
	voters, good := 0, 0
	for _, m := range w.Members {
		if corrupt[m.ID] {
			named = append(named, m)
		} else if !m.Learner && m.Answers {
			good++
		}
		if !m.Learner {
			voters++
		}
	}
	switch {
	case corrupt[0] || good < majority(voters):
		return w.waitSinceReported(replace, -1, 0, ReasonDataCorrupt,
			"the members' data differ and no majority agrees, so reads and writes are refused; restore a backup, or find out which "+
				"members have the right data, remove the others and disarm the alarm")
	case len(named) > 0:
		return w.replaceCorrupt(named[0], corrupt)
	}
	for _, a := range w.Alarms {
		if a.Type == v1alpha1.AlarmCorrupt {
			s := step(Disarm, -1)
			s.Alarm = a
			return act(replace, -1, s, ReasonDataCorrupt, "member %x had other data and was removed; the others agree", uint64(a.Member))
		}
	}
	return nil
}

// replaceCorrupt removes a member whose data differ from the majority. It may be the leader,
// and no member is ready while the alarm is active.
func (w *World) replaceCorrupt(m Member, corrupt map[MemberID]bool) *Decision {
	switch {
	case m.Ordinal < 0:
		return w.waitSinceReported(replace, -1, 0, ReasonDataCorrupt, "member %x, which the operator did not make, has other data than the others; remove it", uint64(m.ID))
	case w.Spec.Repair.Manual:
		return w.waitSinceReported(replace, m.Ordinal, 0, ReasonDataCorrupt, "member %d has other data than the others; %s", m.Ordinal, byHand)
	}
	if m.Leader {
		for _, heir := range w.Members {
			if heir.Learner || !heir.Answers || corrupt[heir.ID] || heir.Lag > w.Limits.MaxLag {
				continue
			}
			s := step(MoveLeader, heir.Ordinal)
			s.Member = heir.ID
			return act(replace, m.Ordinal, s, ReasonDataCorrupt, "member %d leads and has other data than the others; member %d takes over", m.Ordinal, heir.Ordinal)
		}
	}
	return act(replace, m.Ordinal, removal(m), ReasonDataCorrupt, "member %d has other data than the majority; it is replaced at the same ordinal", m.Ordinal)
}

// noSpace makes a cluster that has reached its quota writable again. First the history
// is compacted, which deletes no key. Then each full member is defragmented. When all
// members have room, the alarm is disarmed. Only data in use count for the quota, so the
// alarm can be disarmed even if a volume has no room for a defragmentation. If the data
// themselves are too large, the volume grows if the spec allows it. The quota grows with
// it, and members get the new one at their next start.
func noSpace(w *World) *Decision {
	var alarm *Alarm
	for i, a := range w.Alarms {
		if a.Type == v1alpha1.AlarmNoSpace {
			alarm = &w.Alarms[i]
		}
	}
	if alarm == nil {
		return nil
	}
	var full []Member
	for _, m := range w.Members {
		if m.Answers && m.full() {
			full = append(full, m)
		}
	}
	disarm := step(Disarm, -1)
	disarm.Alarm = *alarm
	if len(full) == 0 {
		return act(freeing, -1, disarm, ReasonNoSpace, "every member has room again")
	}
	for _, m := range full {
		if !m.Compacted && !w.inRound(reasonHistory, reasonFragments, reasonGivingBack) {
			d := act(freeing, m.Ordinal, step(Compact, m.Ordinal), reasonHistory, "member %d uses %d bytes of %d; the history of the keys is compacted, the keys stay", m.Ordinal, m.DBBytes, m.QuotaBytes)
			d.ReasonIfFailed = "CompactionFailed" // belongs to no round, so that the next pass tries again
			return d
		}
	}
	if d, coming := w.largerQuotaComes(); coming {
		return d
	}
	if d := w.defragment(full); d != nil {
		return d
	}
	for _, m := range full {
		if m.usesAll() {
			return w.raiseQuota(m)
		}
	}
	return act(freeing, -1, disarm, ReasonNoSpace, "every member has room again; unused space is freed later")
}

// The reasons in one round of freeing space: first the history is compacted, then
// each member is defragmented. Keys that are deleted meanwhile leave new history,
// which the next round compacts.
const (
	reasonHistory    = "HistoryKept"
	reasonFragments  = "Fragmented"
	reasonGivingBack = "GivingBack"
)

func (w *World) inRound(reasons ...string) bool {
	return w.Operation.Type == freeing && slices.Contains(reasons, w.Operation.Reason)
}

// full says that less than a tenth of the quota is left.
func (m Member) full() bool { return m.QuotaBytes > 0 && m.DBBytes >= m.QuotaBytes-m.QuotaBytes/10 }

// usesAll says that the data in use leave less than a tenth of the quota.
func (m Member) usesAll() bool { return m.UsedBytes >= m.QuotaBytes-m.QuotaBytes/10 }

// defragment makes every full member free its unused space, one after the other and once
// each. How much space this frees only shows afterwards, since an engine may still count
// deleted rows as in use. Each turn is reported before the call. If the call fails or
// the operator dies, the member is tried again until its turn ends. Then the next member
// has its turn.
func (w *World) defragment(full []Member) *Decision {
	o := w.Operation
	if (o.Type == freeing || o.Type == growing) && o.Reason == ReasonNoSpace {
		return nil // the round is over
	}
	announced, taken := w.inRound(reasonFragments), w.inRound(reasonGivingBack)
	until := o.StartedAt.Add(w.Limits.DefragmentInterval)
	if announced {
		until = o.StartedAt.Add(w.Limits.DefragmentTurn)
	}
	slices.SortFunc(full, func(a, b Member) int { return cmp.Compare(a.Ordinal, b.Ordinal) })
	for _, m := range full {
		const sentence = "member %d is defragmented to free unused parts of its %d bytes"
		switch turn := m.Ordinal == o.Ordinal && w.Now.Before(until); {
		case announced && turn:
			d := act(freeing, m.Ordinal, step(Defragment, m.Ordinal), reasonGivingBack, sentence, m.Ordinal, m.DBBytes)
			d.ReasonIfFailed = reasonFragments
			return d
		case taken && turn:
			return wait(freeing, m.Ordinal, until, reasonGivingBack, sentence, m.Ordinal, m.DBBytes)
		case !announced && !taken || m.Ordinal > o.Ordinal:
			return w.waitSinceReported(freeing, m.Ordinal, w.Limits.DefragmentTurn, reasonFragments, sentence, m.Ordinal, m.DBBytes)
		}
	}
	return nil
}

// largerQuotaComes says that a larger quota is on its way: a volume is about to
// grow, or pods have to be restarted for a new quota, which is the task of the stage
// rollingUpdate.
func (w *World) largerQuotaComes() (d *Decision, coming bool) {
	for _, m := range w.Members {
		why := w.Pods[m.Ordinal].NeedsRestart
		if why == "" || w.Pods[m.Ordinal].Terminating {
			continue
		}
		if w.Spec.OnDelete {
			return w.waitSinceReported(freeing, m.Ordinal, 0, ReasonNoSpace,
				"member %d needs a restart %s, and spec.update.strategy is OnDelete; delete its pod", m.Ordinal, why), true
		}
		return nil, true
	}
	if ordinal, ok := w.growingVolume(); ok && !w.Volumes[ordinal].Stuck {
		return w.waitSinceReported(growing, ordinal, w.Limits.StartTimeout, "VolumeGrows", "the volume of member %d grows", ordinal), true
	}
	return nil, false
}

// raiseQuota handles data that do not fit into the quota. The volumes grow, and the
// quota with them, if the spec allows it.
func (w *World) raiseQuota(m Member) *Decision {
	if next := w.nextSize(); next > 0 && w.Spec.QuotaFollowsVolume {
		return w.growTo(m.Ordinal, next, ReasonNoSpace)
	}
	return w.waitSinceReported(freeing, m.Ordinal, 0, ReasonNoSpace,
		"member %d uses %d bytes of the %d that its quota allows, and no space can be freed; delete keys, or raise "+
			"spec.server.quotaBackendBytes or spec.storage.size (spec.storage.autoGrow does so by itself)",
		m.Ordinal, m.DBBytes, m.QuotaBytes)
}

// nextSize is the size that the volumes may grow to next by themselves; 0 if they
// may not grow, or if the last growth is not finished yet.
func (w *World) nextSize() int64 {
	if _, ok := w.growingVolume(); ok {
		return 0
	}
	for ordinal, v := range w.Volumes {
		if ordinal < w.StatefulSet.Replicas && !v.Expandable {
			return 0
		}
	}
	next := min(w.Spec.AutoGrowBytes, w.Spec.VolumeBytes+w.Spec.VolumeBytes/2)
	if next <= w.Spec.VolumeBytes {
		return 0
	}
	return next
}

// growingVolume returns a volume that is still smaller than its claim requests.
func (w *World) growingVolume() (ordinal int, ok bool) {
	for _, ordinal := range sorted(w.Volumes) {
		if v := w.Volumes[ordinal]; ordinal < w.StatefulSet.Replicas && v.CapacityBytes < v.RequestBytes {
			return ordinal, true
		}
	}
	return 0, false
}

func (w *World) growTo(ordinal int, bytes int64, reason string) *Decision {
	s := step(GrowVolume, ordinal)
	s.Bytes = bytes
	return act(growing, ordinal, s, reason, "the volumes of %d bytes are too small; they grow to %d", w.Spec.VolumeBytes, bytes)
}
