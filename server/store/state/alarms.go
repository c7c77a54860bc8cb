package state

import (
	"cmp"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/txn"
)

// alarm is an active alarm and the member that raised it.
type alarm struct {
	alarmType pb.AlarmType
	memberID  uint64
}

func (a alarm) toProto() *pb.AlarmMember {
	return &pb.AlarmMember{MemberID: a.memberID, Alarm: a.alarmType}
}

// alarmList is the immutable list of a keyspace's active alarms, sorted by compareAlarms.
type alarmList []alarm

func compareAlarms(a, b alarm) int {
	return cmp.Or(cmp.Compare(a.alarmType, b.alarmType), cmp.Compare(a.memberID, b.memberID))
}

// withAlarm returns a copy of the list in which alarm a is activated or deactivated. If a is already in that
// state, it returns l itself and false.
func (l alarmList) withAlarm(a alarm, active bool) (next alarmList, changed bool) {
	i, found := slices.BinarySearchFunc(l, a, compareAlarms)
	if found == active {
		return l, false
	}
	if active {
		return slices.Insert(slices.Clone(l), i, a), true
	}
	return slices.Delete(slices.Clone(l), i, i+1), true
}

func (l alarmList) hasType(t pb.AlarmType) bool {
	return slices.ContainsFunc(l, func(a alarm) bool { return a.alarmType == t })
}

// listByType returns the alarms of type t, or all alarms for AlarmType_NONE.
func (l alarmList) listByType(t pb.AlarmType) []*pb.AlarmMember {
	var out []*pb.AlarmMember
	for _, a := range l {
		if t == pb.AlarmType_NONE || t == a.alarmType {
			out = append(out, a.toProto())
		}
	}
	return out
}

// checkCommandAllowed returns the error with which an active alarm rejects a command. CORRUPT rejects every command,
// NOSPACE only those that add data.
func (l alarmList) checkCommandAllowed(addsData bool) error {
	if l.hasType(pb.AlarmType_CORRUPT) {
		return ErrCorrupt
	}
	if addsData && l.hasType(pb.AlarmType_NOSPACE) {
		return ErrNoSpace
	}
	return nil
}

// HasAlarm reports whether any member has raised an alarm of type t.
func (k *Keyspace) HasAlarm(t pb.AlarmType) bool { return k.metadata.Load().alarms.hasType(t) }

// IsOutOfSpace reports whether requests that add data are rejected. That is the case if this keyspace has the
// NOSPACE alarm, or if the default keyspace has it, which means that a member is out of space.
func (k *Keyspace) IsOutOfSpace() bool {
	return k.HasAlarm(pb.AlarmType_NOSPACE) || k.hasNoSpaceAlarm.Load()
}

// CheckAlarms returns the error with which an active alarm would reject the request, or nil.
func (k *Keyspace) CheckAlarms(r proto.Message) error {
	adds := AddsData(r)
	if err := k.metadata.Load().alarms.checkCommandAllowed(adds); err != nil || !adds || !k.hasNoSpaceAlarm.Load() {
		return err
	}
	return ErrNoSpace
}

// AddsData reports whether a request can add data, and is therefore rejected during a NOSPACE alarm.
func AddsData(r proto.Message) bool {
	switch r := r.(type) {
	case *pb.PutRequest, *pb.LeaseGrantRequest:
		return true
	case *pb.TxnRequest:
		return txn.HasPut(r)
	}
	return false
}
