package cluster

import (
	"cmp"
	"slices"

	"metastore.io/metastore/api/v1alpha1"
)

// Alarm is an active etcd alarm (NOSPACE or CORRUPT).
type Alarm struct {
	Type v1alpha1.AlarmType
	// MemberID is the member that the alarm was raised for, or 0 for a cluster-wide alarm.
	MemberID MemberID
}

// planCorruptMemberRemoval handles CORRUPT alarms, which the members raise after comparing their data. It
// removes the members whose data differs from the majority and then disarms the alarms. The cluster rejects
// reads and writes until the alarms are disarmed, even after the corrupt member is removed.
func planCorruptMemberRemoval(w *State) *Decision {
	corrupt := map[MemberID]bool{}
	for _, a := range w.Alarms {
		if a.Type == v1alpha1.AlarmCorrupt {
			corrupt[a.MemberID] = true
		}
	}
	if len(corrupt) == 0 {
		return nil
	}
	var corruptList []Member
	voters, consistent := 0, 0
	for _, m := range w.Members {
		if corrupt[m.ID] {
			corruptList = append(corruptList, m)
		} else if !m.IsLearner && m.Responsive {
			consistent++
		}
		if !m.IsLearner {
			voters++
		}
	}
	switch {
	case corrupt[0] || consistent < quorumSize(voters):
		return w.waitWithTimeout(opReplaceMember, -1, 0, v1alpha1.ReasonDataCorrupt,
			"the members' data is inconsistent and no majority agrees, so reads and writes are rejected; restore a backup, or "+
				"determine which members have the correct data, remove the others and disarm the alarm")
	case len(corruptList) > 0:
		return w.replaceCorruptMember(corruptList[0], corrupt)
	}
	for _, a := range w.Alarms {
		if a.Type == v1alpha1.AlarmCorrupt {
			s := newStep(DisarmAlarm, -1)
			s.Alarm = a
			return stepDecision(opReplaceMember, -1, s, v1alpha1.ReasonDataCorrupt,
				"disarming the CORRUPT alarm: corrupt member %x was removed and the remaining members are consistent", uint64(a.MemberID))
		}
	}
	return nil
}

// replaceCorruptMember removes a member whose data differs from the majority. If that member is the leader,
// leadership is transferred first. The transferLeadership helper cannot be used here: it requires a ready
// member, and no member is ready while the CORRUPT alarm is active.
func (w *State) replaceCorruptMember(m Member, corrupt map[MemberID]bool) *Decision {
	switch {
	case m.Ordinal < 0:
		return w.waitWithTimeout(opReplaceMember, -1, 0, v1alpha1.ReasonDataCorrupt,
			"member %x has inconsistent data but is not managed by the "+
				"operator; remove it manually", uint64(m.ID))
	case w.Spec.Repair.ManualOnly:
		return w.waitWithTimeout(opReplaceMember, m.Ordinal, 0, v1alpha1.ReasonDataCorrupt,
			"the data of member %d is inconsistent with the other members; %s", m.Ordinal, w.manualRepairAdvice(m))
	}
	if m.IsLeader {
		for _, transferee := range w.Members {
			if transferee.IsLearner || !transferee.Responsive || corrupt[transferee.ID] || transferee.LagEntries > w.Limits.MaxLagEntries {
				continue
			}
			s := newStep(MoveLeader, transferee.Ordinal)
			s.MemberID = transferee.ID
			return stepDecision(opReplaceMember, m.Ordinal, s, v1alpha1.ReasonDataCorrupt,
				"the leader, member %d, has inconsistent data; transferring leadership to member %d", m.Ordinal, transferee.Ordinal)
		}
	}
	return stepDecision(opReplaceMember, m.Ordinal, removeMemberStep(m), v1alpha1.ReasonDataCorrupt,
		"the data of member %d is inconsistent with the majority; replacing the member", m.Ordinal)
}

// planNoSpaceRecovery handles a NOSPACE alarm. It compacts the revision history, which deletes no keys,
// defragments each member that is near its quota, and disarms the alarm once all members are below their
// quota. Only data in use counts toward the quota, so the alarm can be disarmed even if a volume has too
// little free space for a defragmentation.
//
// If the live data itself is too large, the volumes are expanded where the spec allows it. The quota grows
// with the volume and takes effect when a member restarts.
func planNoSpaceRecovery(w *State) *Decision {
	var alarm *Alarm
	for i, a := range w.Alarms {
		if a.Type == v1alpha1.AlarmNoSpace {
			alarm = &w.Alarms[i]
		}
	}
	if d := w.planIndexMemoryRecovery(); alarm != nil && d != nil {
		return d
	}
	if w.Quota.IsProtected {
		return w.planProtectedQuota(alarm != nil)
	}
	if alarm == nil {
		return nil
	}
	var full []Member
	for _, m := range w.Members {
		if m.Responsive && m.dbSizeNearQuota() {
			full = append(full, m)
		}
	}
	disarm := newStep(DisarmAlarm, -1)
	disarm.Alarm = *alarm
	if len(full) == 0 {
		return stepDecision(opReclaimSpace, -1, disarm, v1alpha1.ReasonNoSpace,
			"disarming the NOSPACE alarm: all members are below their quota")
	}
	for _, m := range full {
		if !m.HistoryCompacted && !w.IsReadOnly &&
			!w.isInNoSpaceRecoveryPhase(v1alpha1.ReasonCompactingHistory, v1alpha1.ReasonDefragPending, v1alpha1.ReasonDefragmenting) {
			d := stepDecision(opReclaimSpace, m.Ordinal, newStep(CompactHistory, m.Ordinal),
				v1alpha1.ReasonCompactingHistory, "member %d uses %d bytes of its %d-byte quota; "+
					"compacting the revision history (no keys are deleted)", m.Ordinal, m.DBSizeBytes, m.QuotaBytes)
			d.ReasonIfStepFails = "CompactionFailed" // keeps the next reconcile from assuming that the compaction succeeded
			return d
		}
	}
	if d, pending := w.pendingQuotaIncrease(); pending {
		return d
	}
	if d := w.defragmentNextMember(full); d != nil {
		return d
	}
	for _, m := range full {
		if m.usedBytesNearQuota() {
			return w.planQuotaIncrease(m)
		}
	}
	return stepDecision(opReclaimSpace, -1, disarm, v1alpha1.ReasonNoSpace,
		"disarming the NOSPACE alarm: all members are below their quota; unused space will be reclaimed later")
}

// isInNoSpaceRecoveryPhase reports whether the status shows one of the given steps of recovering from a
// NOSPACE alarm. First the revision history is compacted, then each member is defragmented. The next reconcile
// reads the reason to know which step has been reached.
func (w *State) isInNoSpaceRecoveryPhase(reasons ...string) bool {
	return w.CurrentOperation.Type == opReclaimSpace && slices.Contains(reasons, w.CurrentOperation.Reason)
}

// dbSizeNearQuota reports whether the database size has reached 90% of the quota.
func (m Member) dbSizeNearQuota() bool {
	return m.QuotaBytes > 0 && m.DBSizeBytes >= m.QuotaBytes-m.QuotaBytes/10
}

// usedBytesNearQuota reports whether the data in use has reached 90% of the quota.
func (m Member) usedBytesNearQuota() bool { return m.DBSizeInUseBytes >= m.QuotaBytes-m.QuotaBytes/10 }

// defragmentNextMember returns the next step in defragmenting the members that are near their quota, one at a
// time and once per compaction. The space gained is only known afterwards, because a storage engine may still
// count deleted rows as in use.
//
// Each defragmentation is recorded in the status before the RPC is sent. If the RPC fails or the operator
// restarts, the same member is retried for up to DefragmentTimeout before the next member is tried.
func (w *State) defragmentNextMember(full []Member) *Decision {
	o := w.CurrentOperation
	isSpaceOperation := o.Type == opReclaimSpace || o.Type == opGrowStorage
	if isSpaceOperation && o.Reason == v1alpha1.ReasonNoSpace {
		return nil // earlier reconciles have already compacted and defragmented, without freeing enough space
	}
	pending := w.isInNoSpaceRecoveryPhase(v1alpha1.ReasonDefragPending)
	started := w.isInNoSpaceRecoveryPhase(v1alpha1.ReasonDefragmenting)
	inProgress := pending || started
	until := o.StartedAt.Add(w.Limits.DefragmentInterval)
	if pending {
		until = o.StartedAt.Add(w.Limits.DefragmentTimeout)
	}
	slices.SortFunc(full, func(a, b Member) int { return cmp.Compare(a.Ordinal, b.Ordinal) })
	for _, m := range full {
		const message = "defragmenting member %d to reclaim unused space (database size: %d bytes)"
		switch isCurrent := m.Ordinal == o.MemberOrdinal && w.Now.Before(until); {
		case pending && isCurrent:
			d := stepDecision(opReclaimSpace, m.Ordinal, newStep(DefragmentMember, m.Ordinal),
				v1alpha1.ReasonDefragmenting, message, m.Ordinal, m.DBSizeBytes)
			d.ReasonIfStepFails = v1alpha1.ReasonDefragPending
			return d
		case started && isCurrent:
			return waitDecision(opReclaimSpace, m.Ordinal, until, v1alpha1.ReasonDefragmenting, message, m.Ordinal, m.DBSizeBytes)
		case !inProgress || m.Ordinal > o.MemberOrdinal:
			return w.waitWithTimeout(opReclaimSpace, m.Ordinal, w.Limits.DefragmentTimeout,
				v1alpha1.ReasonDefragPending, message, m.Ordinal, m.DBSizeBytes)
		}
	}
	return nil
}

// pendingQuotaIncrease reports whether the backend quota is about to increase, because a volume is being
// expanded or because the members have yet to restart with a larger quota.
func (w *State) pendingQuotaIncrease() (d *Decision, pending bool) {
	for _, m := range w.Members {
		cause := w.PodsByOrdinal[m.Ordinal].PendingRestartReason
		if cause == "" || w.PodsByOrdinal[m.Ordinal].Terminating {
			continue
		}
		if w.Spec.UsesOnDeleteStrategy {
			return w.waitWithTimeout(opReclaimSpace, m.Ordinal, 0, v1alpha1.ReasonNoSpace,
				"member %d needs a restart %s, but spec.update.strategy is OnDelete; delete its pod", m.Ordinal, cause), true
		}
		return nil, true
	}
	if ordinal, ok := w.expandingVolumeOrdinal(); ok && !w.VolumesByOrdinal[ordinal].ExpansionStuck {
		return w.waitWithTimeout(opGrowStorage, ordinal, w.Limits.MemberStartTimeout, v1alpha1.ReasonVolumeExpanding,
			"waiting for the volume of member %d to be expanded", ordinal), true
	}
	return nil, false
}

// planQuotaIncrease handles a member whose data exceeds its quota even after compaction and defragmentation.
// If the spec allows automatic volume expansion, it expands the volumes, which raises the quota. Otherwise it
// asks the user to act.
func (w *State) planQuotaIncrease(m Member) *Decision {
	if next := w.nextAutoGrowBytes(); next > 0 && w.Spec.QuotaScalesWithVolume {
		return w.expandVolumesTo(m.Ordinal, next, v1alpha1.ReasonNoSpace)
	}
	return w.waitWithTimeout(opReclaimSpace, m.Ordinal, 0, v1alpha1.ReasonNoSpace,
		"member %d uses %d bytes of its %d-byte quota and no space can be reclaimed; delete keys, or increase "+
			"spec.server.quotaBackendBytes or spec.storage.size (spec.storage.autoGrow does this automatically)%s",
		m.Ordinal, m.DBSizeBytes, m.QuotaBytes, w.Quota.LargestClause)
}

// nextAutoGrowBytes returns the next size for automatic volume expansion, or 0 if the volumes cannot be
// expanded or the previous expansion is still in progress.
func (w *State) nextAutoGrowBytes() int64 {
	if _, ok := w.expandingVolumeOrdinal(); ok {
		return 0
	}
	for ordinal, v := range w.VolumesByOrdinal {
		if ordinal < w.StatefulSet.Replicas && !v.Expandable {
			return 0
		}
	}
	next := min(w.Spec.MaxAutoGrowBytes, w.Spec.VolumeSizeBytes+w.Spec.VolumeSizeBytes/2)
	if next <= w.Spec.VolumeSizeBytes {
		return 0
	}
	return next
}

// expandingVolumeOrdinal returns the ordinal of a volume whose capacity is still below its PVC's request.
func (w *State) expandingVolumeOrdinal() (ordinal int, ok bool) {
	for _, ordinal := range sortedOrdinals(w.VolumesByOrdinal) {
		if v := w.VolumesByOrdinal[ordinal]; ordinal < w.StatefulSet.Replicas && v.CapacityBytes < v.RequestedBytes {
			return ordinal, true
		}
	}
	return 0, false
}

func (w *State) expandVolumesTo(ordinal int, bytes int64, reason string) *Decision {
	s := newStep(ExpandPVC, ordinal)
	s.VolumeSizeBytes = bytes
	return stepDecision(opGrowStorage, ordinal, s, reason,
		"expanding the volumes from %d to %d bytes because they are too small", w.Spec.VolumeSizeBytes, bytes)
}
