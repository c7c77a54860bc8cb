package recorder

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/protobuf/reflect/protoreflect"

	"metastore.io/metastore/server/rpc/metastorepb"
)

// details returns what a request is about, apart from the keys that visitKeys finds, as bounded and escaped text.
func (r Request) details() (details map[string]string) {
	for pair := range slices.Chunk(loggableFields(r.Request, r.Response), 2) {
		if details == nil {
			details = map[string]string{}
		}
		if pair[1] != "" {
			details[pair[0]] = truncateForLog(pair[1])
		}
	}
	return details
}

// loggableFields returns pairs of a name and a value. It is an allowlist, so that a new field with a secret is never
// logged. The names are those in etcd's log.
func loggableFields(request, response any) []string {
	switch r := request.(type) {
	case *pb.RangeRequest, *pb.PutRequest, *pb.DeleteRangeRequest, *pb.TxnRequest, nil:
		return nil
	case *pb.AuthenticateRequest, *pb.AuthUserAddRequest, *pb.AuthUserDeleteRequest, *pb.AuthUserGetRequest,
		*pb.AuthUserChangePasswordRequest:
		return []string{"user-name", r.(interface{ GetName() string }).GetName()}
	case *pb.AuthUserGrantRoleRequest:
		return []string{"user-name", r.User, "added-role-name", r.Role}
	case *pb.AuthUserRevokeRoleRequest:
		return []string{"user-name", r.Name, "revoked-role-name", r.Role}
	case *pb.AuthRoleAddRequest:
		return []string{"role-name", r.Name}
	case *pb.AuthRoleDeleteRequest, *pb.AuthRoleGetRequest:
		return []string{"role-name", r.(interface{ GetRole() string }).GetRole()}
	case *pb.AuthRoleGrantPermissionRequest:
		return []string{
			"role-name", r.Name, "permission-name", r.Perm.GetPermType().String(),
			"key", string(r.Perm.GetKey()), "range-end", string(r.Perm.GetRangeEnd()),
		}
	case *pb.AuthRoleRevokePermissionRequest:
		return []string{"role-name", r.Role, "key", string(r.Key), "range-end", string(r.RangeEnd)}

	case *pb.LeaseGrantRequest:
		granted, _ := response.(*pb.LeaseGrantResponse)
		return []string{"lease-id", hexID(granted.GetID()), "ttl", fmt.Sprint(r.TTL)}
	case *pb.LeaseRevokeRequest, *pb.LeaseTimeToLiveRequest:
		return []string{"lease-id", hexID(r.(interface{ GetID() int64 }).GetID())}
	case *v3lockpb.LockRequest, *v3electionpb.CampaignRequest, *v3electionpb.LeaderRequest:
		return []string{"name", string(r.(interface{ GetName() []byte }).GetName())}
	case *v3lockpb.UnlockRequest:
		return []string{"key", string(r.Key)}
	case interface {
		GetLeader() *v3electionpb.LeaderKey
	}:
		return []string{"key", string(r.GetLeader().GetKey())}

	case *pb.CompactionRequest:
		return []string{"compact-revision", fmt.Sprint(r.Revision)}
	case *pb.AlarmRequest:
		return []string{"action", r.Action.String(), "alarm", r.Alarm.String(), "member-id", hexID(r.MemberID)}
	case *pb.DowngradeRequest:
		return []string{"action", r.Action.String(), "version", r.Version}
	case *pb.MoveLeaderRequest:
		return []string{"member-id", hexID(r.TargetID)}
	case *pb.MemberAddRequest:
		return []string{"peer-urls", withoutUserInfo(r.PeerURLs), "learner", strconv.FormatBool(r.IsLearner)}
	case *pb.MemberUpdateRequest:
		return []string{"member-id", hexID(r.ID), "peer-urls", withoutUserInfo(r.PeerURLs)}
	case *pb.MemberRemoveRequest, *pb.MemberPromoteRequest:
		return []string{"member-id", hexID(r.(interface{ GetID() uint64 }).GetID())}
	case *http.Request:
		return []string{"path", r.URL.Path}
	}
	return loggableKeyspaceFields(request)
}

// loggableKeyspaceFields is loggableFields for MetaStore's own services.
func loggableKeyspaceFields(request any) []string {
	const target = "target-keyspace"
	switch r := request.(type) {
	case *metastorepb.KeyspaceCreateRequest:
		return []string{target, r.Name, "settings", settingNames(r.Settings)}
	case *metastorepb.KeyspaceSetRequest:
		return []string{target, r.Name, "settings", settingNames(r.Settings)}
	case *metastorepb.KeyspaceImportRequest:
		return []string{target, r.Name, "settings", settingNames(r.Settings), "restore", strconv.FormatBool(r.Restore)}
	case *metastorepb.KeyspaceDeleteRequest:
		return []string{target, r.Name, "now", strconv.FormatBool(r.Now)}
	case *metastorepb.KeyspaceUndeleteRequest:
		return []string{target, r.Name, "new-name", r.NewName}
	case *metastorepb.KeyspaceGetRequest, *metastorepb.KeyspaceCompactRequest, *metastorepb.KeyspaceDisarmRequest,
		*metastorepb.KeyspaceMoveRequest, *metastorepb.KeyspaceExportRequest:
		return []string{target, r.(interface{ GetName() string }).GetName()}
	case *metastorepb.ReplicaStartRequest:
		return []string{target, r.Keyspace, "source", withoutUserInfo(r.Source.GetEndpoints())}
	case *metastorepb.ReplicaPromoteRequest:
		return []string{target, r.Keyspace, "force", strconv.FormatBool(r.Force)}
	case *metastorepb.FenceUpdateRequest:
		return []string{"added-fence", hexID(r.Add), "removed-fence", hexID(r.Remove)}
	case interface{ GetKeyspace() string }:
		return []string{target, r.GetKeyspace()}
	}
	return nil
}

// hexID formats an ID as etcdctl does. It returns "" for 0.
func hexID[T int64 | uint64](id T) string {
	if id == 0 {
		return ""
	}
	return fmt.Sprintf("%x", id)
}

// withoutUserInfo joins URLs, without any user name, password or query. The URLs need not be valid.
func withoutUserInfo(urls []string) string {
	var all []string
	for _, url := range urls {
		url, _, _ = strings.Cut(url[strings.LastIndexByte(url, '@')+1:], "?")
		all = append(all, url)
	}
	return strings.Join(all, ",")
}

// settingNames lists the settings that a request sets.
func settingNames(s *metastorepb.KeyspaceSettings) string {
	var names []string
	s.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, _ protoreflect.Value) bool {
		names = append(names, string(f.Name()))
		return true
	})
	slices.Sort(names)
	return strings.Join(names, ",")
}
