package state

import (
	"fmt"
	"slices"

	"github.com/coreos/go-semver/semver"
	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// applyAlarm lists, activates or deactivates alarms. The response contains the listed alarms, or the one that was
// activated or deactivated.
func (a *applier) applyAlarm(body []byte) (proto.Message, error) {
	r := &pb.AlarmRequest{}
	if err := decodeCommandBody(body, r); err != nil {
		return nil, err
	}
	resp := &pb.AlarmResponse{Header: a.newResponseHeader()}
	one := alarm{alarmType: r.Alarm, memberID: r.MemberID}
	switch r.Action {
	case pb.AlarmRequest_GET:
		resp.Alarms = a.alarms.listByType(r.Alarm)
	case pb.AlarmRequest_ACTIVATE:
		if r.Alarm != pb.AlarmType_NONE {
			a.setAlarm(one, true)
			resp.Alarms = []*pb.AlarmMember{one.toProto()}
		}
	case pb.AlarmRequest_DEACTIVATE:
		if a.setAlarm(one, false) {
			resp.Alarms = []*pb.AlarmMember{one.toProto()}
		}
	}
	return resp, nil
}

func (a *applier) setAlarm(one alarm, on bool) (changed bool) {
	next, changed := a.alarms.withAlarm(one, on)
	if changed {
		putAlarm(a.engineBatch, a.keyPrefix, one, on)
		a.alarms = next
	}
	return changed
}

// applyMemberPublish records the name and client URLs that a member announces when it starts.
func (a *applier) applyMemberPublish(body []byte) (proto.Message, error) {
	r, member, err := a.decodeMemberRequest(body)
	if err != nil {
		return nil, err
	}
	member.Name = r.Name
	member.ClientURLs = slices.Clone(r.ClientURLs)
	a.setMember(member)
	return a.newMemberUpdateResponse(), nil
}

// applyMemberUpdate replaces a member's peer URLs.
func (a *applier) applyMemberUpdate(body []byte) (proto.Message, error) {
	r, member, err := a.decodeMemberRequest(body)
	if err != nil {
		return nil, err
	}
	if a.cluster.isPeerURLInUse(r.ID, r.PeerURLs) {
		return nil, ErrPeerURLExists
	}
	member.PeerURLs = slices.Clone(r.PeerURLs)
	a.setMember(member)
	return a.newMemberUpdateResponse(), nil
}

// decodeMemberRequest decodes a request about a member, and returns it with a copy of that member.
func (a *applier) decodeMemberRequest(body []byte) (*pb.Member, Member, error) {
	r := &pb.Member{}
	if err := decodeCommandBody(body, r); err != nil {
		return nil, Member{}, err
	}
	if a.cluster.isMemberRemoved(r.ID) {
		return nil, Member{}, ErrMemberIDRemoved
	}
	i, found := a.cluster.findMemberIndex(r.ID)
	if !found {
		return nil, Member{}, ErrMemberNotFound
	}
	return r, a.cluster.members[i].Clone(), nil
}

func (a *applier) newMemberUpdateResponse() *pb.MemberUpdateResponse {
	return &pb.MemberUpdateResponse{Header: a.newResponseHeader(), Members: a.cluster.protoMembers()}
}

// applyClusterVersion sets the etcd version that all members support. The response is a StatusResponse with only
// the version set.
func (a *applier) applyClusterVersion(body []byte) (proto.Message, error) {
	version, err := semver.NewVersion(string(body))
	if err != nil {
		return nil, fmt.Errorf("%w: cluster version %q: %w", ErrMalformedCommand, body, err)
	}
	a.cluster = a.cluster.withVersion(version.String())
	putClusterVersion(a.engineBatch, a.keyPrefix, a.cluster.version)
	return &pb.StatusResponse{Header: a.newResponseHeader(), Version: a.cluster.version}, nil
}

// applyDowngrade enables or cancels a cluster downgrade.
func (a *applier) applyDowngrade(body []byte) (proto.Message, error) {
	r := &pb.DowngradeInfo{}
	if err := decodeCommandBody(body, r); err != nil {
		return nil, err
	}
	target := ""
	if r.Enabled {
		v, err := semver.NewVersion(r.TargetVersion)
		if err != nil {
			return nil, fmt.Errorf("%w: downgrade to %q: %w", ErrMalformedCommand, r.TargetVersion, err)
		}
		target = v.String()
	}
	a.cluster = a.cluster.withDowngrade(target)
	putDowngrade(a.engineBatch, a.keyPrefix, target)
	return &pb.DowngradeResponse{Header: a.newResponseHeader(), Version: a.cluster.version}, nil
}
