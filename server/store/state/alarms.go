package state

import (
	"cmp"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/txn"
)

// alarm is one raised alarm.
type alarm struct {
	kind   pb.AlarmType
	member uint64
}

func (a alarm) proto() *pb.AlarmMember { return &pb.AlarmMember{MemberID: a.member, Alarm: a.kind} }

// alarms are the raised alarms of a keyspace, sorted by compareAlarms. Immutable.
type alarms []alarm

func compareAlarms(a, b alarm) int {
	return cmp.Or(cmp.Compare(a.kind, b.kind), cmp.Compare(a.member, b.member))
}

// with returns the alarms after one was raised or cleared. changed is false if that made no
// difference.
func (l alarms) with(a alarm, on bool) (next alarms, changed bool) {
	i, found := slices.BinarySearchFunc(l, a, compareAlarms)
	if found == on {
		return l, false
	}
	if on {
		return slices.Insert(slices.Clone(l), i, a), true
	}
	return slices.Delete(slices.Clone(l), i, i+1), true
}

func (l alarms) has(t pb.AlarmType) bool {
	return slices.ContainsFunc(l, func(a alarm) bool { return a.kind == t })
}

// list has the alarms of a type; AlarmType_NONE means all.
func (l alarms) list(t pb.AlarmType) []*pb.AlarmMember {
	var out []*pb.AlarmMember
	for _, a := range l {
		if t == pb.AlarmType_NONE || t == a.kind {
			out = append(out, a.proto())
		}
	}
	return out
}

// check refuses a command while an alarm is on. adds tells whether the command adds
// data.
func (l alarms) check(adds bool) error {
	if l.has(pb.AlarmType_CORRUPT) {
		return ErrCorrupt
	}
	if adds && l.has(pb.AlarmType_NOSPACE) {
		return ErrNoSpace
	}
	return nil
}

// HasAlarm tells whether any member raised an alarm of this type.
func (k *Keyspace) HasAlarm(t pb.AlarmType) bool { return k.own.Load().alarms.has(t) }

// IsFull tells whether requests that add data are refused. That is so if the keyspace has the
// NOSPACE alarm, or if a member is full: then the default keyspace has the alarm.
func (k *Keyspace) IsFull() bool {
	return k.HasAlarm(pb.AlarmType_NOSPACE) || k.full.Load()
}

// CheckAlarms returns the error with which a request would be refused now because of an alarm.
func (k *Keyspace) CheckAlarms(r proto.Message) error {
	adds := AddsData(r)
	if err := k.own.Load().alarms.check(adds); err != nil || !adds || !k.full.Load() {
		return err
	}
	return ErrNoSpace
}

// AddsData tells whether the NOSPACE alarm refuses a request.
func AddsData(r proto.Message) bool {
	switch r := r.(type) {
	case *pb.PutRequest, *pb.LeaseGrantRequest:
		return true
	case *pb.TxnRequest:
		return txn.HasPut(r)
	}
	return false
}
