package policy

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/txn"
)

// ByMethod has one row for each gRPC method. A method without a row cannot be registered.
var ByMethod = map[string]*Row{
	pb.KV_Range_FullMethodName: {
		Caller: CheckedByHandler, Tenants: true, Data: KeyData, Learner: isSerializableRange,
		ReadOnly: everyRequest, ManyKeys: isListRange, ReplicaControl: isRevisionProbe,
		Redirect: isLinearizableRange, Repeatable: true, Audit: AuditRead,
	},
	pb.KV_RangeStream_FullMethodName: {
		Caller: CheckedByHandler, Tenants: true, Data: KeyData, SendTimeout: true,
		Redirect: isLinearizableRange, Audit: AuditRead,
	},
	pb.KV_Put_FullMethodName: {
		Caller: CheckedOnApply, Tenants: true, Data: KeyData, Redirect: everyRequest, Audit: AuditWrite,
	},
	pb.KV_DeleteRange_FullMethodName: {
		Caller: CheckedOnApply, Tenants: true, Data: KeyData, Redirect: everyRequest, Audit: AuditWrite,
	},
	pb.KV_Txn_FullMethodName: {
		Caller: CheckedByHandler, Tenants: true, Data: KeyData, ReadOnly: isReadOnlyTxn,
		Redirect: isLinearizableTxn, Audit: AuditWrite.unless(isReadOnlyTxn),
	},
	pb.KV_Compact_FullMethodName: {
		Caller: RootRole, Tenants: true, Redirect: everyRequest, Audit: AuditAdmin,
	},

	pb.Watch_Watch_FullMethodName: {
		Caller: CheckedByHandler, Tenants: true, Data: KeyData, Audit: AuditRead,
	},

	pb.Lease_LeaseGrant_FullMethodName: {
		Caller: AnyUser, Tenants: true, Data: LeaseData,
		Redirect: everyRequest, Repeatable: true, Audit: AuditWrite,
	},
	pb.Lease_LeaseRevoke_FullMethodName: {
		Caller: AnyUser, Tenants: true, Data: LeaseData,
		Redirect: everyRequest, Repeatable: true, Audit: AuditWrite,
	},
	pb.Lease_LeaseTimeToLive_FullMethodName: {
		Caller: AnyUser, Tenants: true, Data: LeaseData,
		Redirect: everyRequest, Repeatable: true, Audit: AuditRead,
	},
	pb.Lease_LeaseKeepAlive_FullMethodName: {
		Caller: CheckedByHandler, Tenants: true, Data: LeaseData, Audit: AuditRead,
	},
	pb.Lease_LeaseLeases_FullMethodName: {
		Caller: CheckedByHandler, Tenants: true, Data: LeaseData, Audit: AuditRead,
	},

	v3lockpb.Lock_Lock_FullMethodName: {
		Caller: CheckedByHandler, Tenants: true, Data: KeyData, Audit: AuditWrite,
	},
	v3lockpb.Lock_Unlock_FullMethodName: {
		Caller: CheckedByHandler, Tenants: true, Data: KeyData, Audit: AuditWrite,
	},

	v3electionpb.Election_Campaign_FullMethodName: {
		Caller: CheckedByHandler, Tenants: true, Data: KeyData, Audit: AuditWrite,
	},
	v3electionpb.Election_Proclaim_FullMethodName: {
		Caller: CheckedByHandler, Tenants: true, Data: KeyData, Audit: AuditWrite,
	},
	v3electionpb.Election_Leader_FullMethodName: {
		Caller: CheckedByHandler, Tenants: true, Data: KeyData, Audit: AuditRead,
	},
	v3electionpb.Election_Observe_FullMethodName: {
		Caller: CheckedByHandler, Tenants: true, Data: KeyData, Audit: AuditRead,
	},
	v3electionpb.Election_Resign_FullMethodName: {
		Caller: CheckedByHandler, Tenants: true, Data: KeyData, Audit: AuditWrite,
	},

	pb.Cluster_MemberAdd_FullMethodName:     {Caller: CheckedByHandler, Audit: AuditAdmin},
	pb.Cluster_MemberRemove_FullMethodName:  {Caller: RootRole, Audit: AuditAdmin},
	pb.Cluster_MemberUpdate_FullMethodName:  {Caller: RootRole, Audit: AuditAdmin},
	pb.Cluster_MemberPromote_FullMethodName: {Caller: RootRole, Audit: AuditAdmin},
	pb.Cluster_MemberList_FullMethodName:    {Caller: AnyUser, Tenants: true, Audit: AuditRead},

	pb.Maintenance_Status_FullMethodName: {
		Caller: AnyUser, Tenants: true, Learner: everyRequest, BeforeCatchUp: FailWithStatusHeaders,
		Audit: AuditRead,
	},
	pb.Maintenance_Alarm_FullMethodName: {
		Caller: RootRole, AnyUserIf: isAlarmList, Tenants: true, Audit: AuditAdmin.unless(isAlarmList),
	},
	pb.Maintenance_Defragment_FullMethodName: {Caller: RootRole, Tenants: true, Audit: AuditAdmin},
	pb.Maintenance_Hash_FullMethodName:       {Caller: RootRole, Tenants: true, Audit: AuditRead},
	pb.Maintenance_HashKV_FullMethodName:     {Caller: RootRole, Tenants: true, Audit: AuditRead},
	pb.Maintenance_Snapshot_FullMethodName: {
		Caller: RootRole, Tenants: true, Learner: everyRequest, Audit: AuditAdmin,
	},
	pb.Maintenance_MoveLeader_FullMethodName: {Caller: RootRole, Audit: AuditAdmin},
	pb.Maintenance_Downgrade_FullMethodName:  {Caller: RootRole, Audit: AuditAdmin},

	// Enabling authentication makes the root user a cluster administrator, so it requires the admin CA.
	pb.Auth_AuthEnable_FullMethodName: {
		Caller: CheckedOnApply, Tenants: true, AdminCA: true, Audit: auditEvent("enabled authentication"),
	},
	pb.Auth_AuthDisable_FullMethodName: {
		Caller: CheckedOnApply, Tenants: true, Audit: auditEvent("disabled authentication"),
	},
	pb.Auth_AuthStatus_FullMethodName: {
		Caller: Anyone, Tenants: true, ReplicaControl: everyRequest, Audit: AuditRead,
	},
	pb.Auth_Authenticate_FullMethodName: {
		Caller: Anyone, Tenants: true, ReplicaControl: everyRequest,
		Redirect: everyRequest, Repeatable: true, Audit: AuditLogin,
	},
	pb.Auth_UserGet_FullMethodName:  {Caller: CheckedByHandler, Tenants: true, Audit: AuditRead},
	pb.Auth_UserList_FullMethodName: {Caller: CheckedByHandler, Tenants: true, Audit: AuditRead},
	pb.Auth_RoleGet_FullMethodName:  {Caller: CheckedByHandler, Tenants: true, Audit: AuditRead},
	pb.Auth_RoleList_FullMethodName: {Caller: CheckedByHandler, Tenants: true, Audit: AuditRead},
	pb.Auth_UserAdd_FullMethodName: {
		Caller: CheckedOnApply, Tenants: true, CopiesAuthStore: true, Audit: auditEvent("added a user"),
	},
	pb.Auth_UserDelete_FullMethodName: {
		Caller: CheckedOnApply, Tenants: true, CopiesAuthStore: true, Audit: auditEvent("deleted a user"),
	},
	pb.Auth_UserChangePassword_FullMethodName: {
		Caller: CheckedOnApply, Tenants: true, CopiesAuthStore: true,
		Audit: auditEvent("changed a password of a user"),
	},
	pb.Auth_UserGrantRole_FullMethodName: {
		Caller: CheckedOnApply, Tenants: true, CopiesAuthStore: true, Audit: auditEvent("granted a role to a user"),
	},
	pb.Auth_UserRevokeRole_FullMethodName: {
		Caller: CheckedOnApply, Tenants: true, CopiesAuthStore: true, Audit: auditEvent("revoked a role from a user"),
	},
	pb.Auth_RoleAdd_FullMethodName: {
		Caller: CheckedOnApply, Tenants: true, CopiesAuthStore: true, Audit: auditEvent("created a role"),
	},
	pb.Auth_RoleDelete_FullMethodName: {
		Caller: CheckedOnApply, Tenants: true, CopiesAuthStore: true, Audit: auditEvent("deleted a role"),
	},
	pb.Auth_RoleGrantPermission_FullMethodName: {
		Caller: CheckedOnApply, Tenants: true, CopiesAuthStore: true,
		Audit: auditEvent("granted/updated a permission to a user"),
	},
	pb.Auth_RoleRevokePermission_FullMethodName: {
		Caller: CheckedOnApply, Tenants: true, CopiesAuthStore: true,
		Audit: auditEvent("revoked a permission on range"),
	},

	healthpb.Health_Check_FullMethodName: {
		Caller: Anyone, Tenants: true, Learner: everyRequest, BeforeCatchUp: ServeAtOnce, Audit: AuditRead,
	},
	healthpb.Health_Watch_FullMethodName: {
		Caller: Anyone, Tenants: true, BeforeCatchUp: ServeAtOnce, Audit: AuditRead,
	},
	healthpb.Health_List_FullMethodName: {Caller: Anyone, Tenants: true, Audit: AuditRead},

	metastorepb.Changes_Read_FullMethodName: {
		Caller: RootRole, AdminCA: true, Tenants: true, ReadOnly: everyRequest, ManyKeys: everyRequest,
		Audit: AuditRead,
	},

	metastorepb.Usage_Get_FullMethodName: {
		Caller: CheckedByHandler, Tenants: true, Data: KeyData, Learner: everyRequest, ReadOnly: everyRequest,
		Audit: AuditRead,
	},

	metastorepb.Fences_Update_FullMethodName: {
		Caller: RootRole, AdminCA: true, Tenants: true, ReplicaControl: everyRequest,
		Audit: auditEvent("changed the fences of a keyspace").unless(isFenceList),
	},

	// A tenant calls Import to restore its own keyspace.
	metastorepb.Keyspaces_Import_FullMethodName: {
		Caller: RootRole, AdminCA: true, Tenants: true, Audit: auditEvent("imported or restored a keyspace"),
	},
	metastorepb.Keyspaces_Export_FullMethodName: {
		Caller: RootRole, AdminCA: true, Audit: auditEvent("exported a keyspace"),
	},
	metastorepb.Keyspaces_Create_FullMethodName: {
		Caller: RootRole, AdminCA: true, Audit: auditEvent("created a keyspace"),
	},
	metastorepb.Keyspaces_Get_FullMethodName:  {Caller: RootRole, AdminCA: true, Audit: AuditRead},
	metastorepb.Keyspaces_List_FullMethodName: {Caller: RootRole, AdminCA: true, Audit: AuditRead},
	metastorepb.Keyspaces_Set_FullMethodName: {
		Caller: RootRole, AdminCA: true, Audit: auditEvent("changed the settings of a keyspace"),
	},
	metastorepb.Keyspaces_Compact_FullMethodName: {Caller: RootRole, AdminCA: true, Audit: AuditAdmin},
	metastorepb.Keyspaces_Disarm_FullMethodName: {
		Caller: RootRole, AdminCA: true, Audit: auditEvent("disarmed the alarm of a keyspace"),
	},
	metastorepb.Keyspaces_Move_FullMethodName: {
		Caller: RootRole, AdminCA: true, Audit: auditEvent("moved a keyspace"),
	},
	metastorepb.Keyspaces_Delete_FullMethodName: {
		Caller: RootRole, AdminCA: true, Audit: auditEvent("deleted a keyspace"),
	},
	metastorepb.Keyspaces_Undelete_FullMethodName: {
		Caller: RootRole, AdminCA: true, Audit: auditEvent("undeleted a keyspace"),
	},

	metastorepb.Replicas_Start_FullMethodName: {
		Caller: CheckedByHandler, AdminCA: true, Audit: auditEvent("started a replica"),
	},
	metastorepb.Replicas_Status_FullMethodName: {Caller: RootRole, AdminCA: true, Audit: AuditRead},
	metastorepb.Replicas_Promote_FullMethodName: {
		Caller: RootRole, AdminCA: true, Audit: auditEvent("promoted a replica"),
	},
	metastorepb.Replicas_Detach_FullMethodName: {
		Caller: RootRole, AdminCA: true, Audit: auditEvent("detached a replica"),
	},
	metastorepb.Replicas_Abort_FullMethodName: {
		Caller: RootRole, AdminCA: true, Audit: auditEvent("aborted a replica"),
	},
	metastorepb.Replicas_Unfence_FullMethodName: {
		Caller: RootRole, AdminCA: true, Audit: auditEvent("unfenced a keyspace"),
	},

	metastorepb.Top_Sample_FullMethodName: {
		Caller: RootRole, AdminCA: true, Tenants: true, Learner: everyRequest, ReadOnly: everyRequest, OnlyWaits: true,
		Audit: AuditRead,
	},

	metastorepb.Groups_Add_FullMethodName:  {Caller: RootRole, AdminCA: true, Audit: AuditAdmin},
	metastorepb.Groups_List_FullMethodName: {Caller: RootRole, AdminCA: true, Audit: AuditRead},

	metastorepb.Upgrades_Status_FullMethodName: {Caller: AnyUser, AdminCA: true, Audit: AuditRead},
	metastorepb.Upgrades_Finish_FullMethodName: {Caller: RootRole, AdminCA: true, Audit: AuditAdmin},
}

func everyRequest(any) bool { return true }

func isSerializableRange(r any) bool { return r.(*pb.RangeRequest).Serializable }

func isLinearizableRange(r any) bool { return !isSerializableRange(r) }

func isLinearizableTxn(r any) bool { return !txn.IsSerializable(r.(*pb.TxnRequest)) }

func isListRange(request any) bool {
	r := request.(*pb.RangeRequest)
	return len(r.RangeEnd) > 0 && !r.CountOnly
}

func isRevisionProbe(request any) bool {
	r := request.(*pb.RangeRequest)
	return r.CountOnly && len(r.RangeEnd) == 0
}

func isReadOnlyTxn(r any) bool { return txn.IsReadOnly(r.(*pb.TxnRequest)) }

func isAlarmList(r any) bool { return r.(*pb.AlarmRequest).Action == pb.AlarmRequest_GET }

func isFenceList(request any) bool {
	r := request.(*metastorepb.FenceUpdateRequest)
	return r.Add == 0 && r.Remove == 0
}
