package etcd

import (
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

var services = []*grpc.ServiceDesc{
	&pb.KV_ServiceDesc, &pb.Watch_ServiceDesc, &pb.Lease_ServiceDesc,
	&pb.Cluster_ServiceDesc, &pb.Maintenance_ServiceDesc, &pb.Auth_ServiceDesc,
	&lockService, &electionService,
}

// methods maps each gRPC method to its paths in the JSON gateway, and to op, its label in the
// request metrics. Long-lived streams have no label here, because their handlers measure individual
// messages instead.
var methods = map[string]struct{ path, alias, op string }{
	pb.KV_Range_FullMethodName:       {path: "kv/range", op: "range"},
	pb.KV_RangeStream_FullMethodName: {op: "range_stream"},
	pb.KV_Put_FullMethodName:         {path: "kv/put", op: "put"},
	pb.KV_DeleteRange_FullMethodName: {path: "kv/deleterange", op: "delete_range"},
	pb.KV_Txn_FullMethodName:         {path: "kv/txn", op: "txn"},
	pb.KV_Compact_FullMethodName:     {path: "kv/compaction", op: "compact"},

	pb.Watch_Watch_FullMethodName: {path: "watch"},

	pb.Lease_LeaseGrant_FullMethodName:      {path: "lease/grant", op: "lease_grant"},
	pb.Lease_LeaseRevoke_FullMethodName:     {path: "lease/revoke", alias: "kv/lease/revoke", op: "lease_revoke"},
	pb.Lease_LeaseKeepAlive_FullMethodName:  {path: "lease/keepalive"},
	pb.Lease_LeaseTimeToLive_FullMethodName: {path: "lease/timetolive", alias: "kv/lease/timetolive", op: "lease_time_to_live"},
	pb.Lease_LeaseLeases_FullMethodName:     {path: "lease/leases", alias: "kv/lease/leases", op: "lease_leases"},

	methodLock:     {path: "lock/lock"},
	methodUnlock:   {path: "lock/unlock", op: "unlock"},
	methodCampaign: {path: "election/campaign"},
	methodProclaim: {path: "election/proclaim", op: "proclaim"},
	methodLeader:   {path: "election/leader", op: "leader"},
	methodObserve:  {path: "election/observe"},
	methodResign:   {path: "election/resign", op: "resign"},

	pb.Cluster_MemberAdd_FullMethodName:     {path: "cluster/member/add"},
	pb.Cluster_MemberRemove_FullMethodName:  {path: "cluster/member/remove"},
	pb.Cluster_MemberUpdate_FullMethodName:  {path: "cluster/member/update"},
	pb.Cluster_MemberList_FullMethodName:    {path: "cluster/member/list", op: "member_list"},
	pb.Cluster_MemberPromote_FullMethodName: {path: "cluster/member/promote"},

	pb.Maintenance_Alarm_FullMethodName:      {path: "maintenance/alarm", op: "alarm"},
	pb.Maintenance_Status_FullMethodName:     {path: "maintenance/status", op: "status"},
	pb.Maintenance_Defragment_FullMethodName: {path: "maintenance/defragment"},
	pb.Maintenance_Hash_FullMethodName:       {path: "maintenance/hash", op: "hash"},
	pb.Maintenance_HashKV_FullMethodName:     {path: "maintenance/hashkv", op: "hash"},
	pb.Maintenance_Snapshot_FullMethodName:   {path: "maintenance/snapshot", op: "snapshot"},
	pb.Maintenance_MoveLeader_FullMethodName: {path: "maintenance/transfer-leadership"},
	pb.Maintenance_Downgrade_FullMethodName:  {path: "maintenance/downgrade"},

	pb.Auth_AuthEnable_FullMethodName:           {path: "auth/enable"},
	pb.Auth_AuthDisable_FullMethodName:          {path: "auth/disable"},
	pb.Auth_AuthStatus_FullMethodName:           {path: "auth/status"},
	pb.Auth_Authenticate_FullMethodName:         {path: "auth/authenticate", op: "authenticate"},
	pb.Auth_UserAdd_FullMethodName:              {path: "auth/user/add"},
	pb.Auth_UserGet_FullMethodName:              {path: "auth/user/get"},
	pb.Auth_UserList_FullMethodName:             {path: "auth/user/list"},
	pb.Auth_UserDelete_FullMethodName:           {path: "auth/user/delete"},
	pb.Auth_UserChangePassword_FullMethodName:   {path: "auth/user/changepw"},
	pb.Auth_UserGrantRole_FullMethodName:        {path: "auth/user/grant"},
	pb.Auth_UserRevokeRole_FullMethodName:       {path: "auth/user/revoke"},
	pb.Auth_RoleAdd_FullMethodName:              {path: "auth/role/add"},
	pb.Auth_RoleGet_FullMethodName:              {path: "auth/role/get"},
	pb.Auth_RoleList_FullMethodName:             {path: "auth/role/list"},
	pb.Auth_RoleDelete_FullMethodName:           {path: "auth/role/delete"},
	pb.Auth_RoleGrantPermission_FullMethodName:  {path: "auth/role/grant"},
	pb.Auth_RoleRevokePermission_FullMethodName: {path: "auth/role/revoke"},
}

// alternatives holds the advice in the error for an unsupported method. The first entry whose
// prefix matches the method's full name applies.
var alternatives = []struct{ prefix, advice string }{
	{pb.Cluster_MemberRemove_FullMethodName, "use 'muster leave' or 'muster operator raft remove-peer'"},
	{"/etcdserverpb.Cluster/", "start a server and use 'muster join'; promotion and address changes are automatic"},
	{pb.Maintenance_MoveLeader_FullMethodName, "use 'muster operator raft transfer-leader'"},
	{pb.Maintenance_Downgrade_FullMethodName, "replace the muster binary one server at a time"},
	{"/etcdserverpb.Auth/Auth", "set acl.enabled in the agent configuration"},
	{"/etcdserverpb.Auth/User", "use 'muster acl token'; a token's secret is the password of any user name"},
	{"/etcdserverpb.Auth/Role", "use 'muster acl policy' with etcd_key and etcd_key_prefix rules"},
}

func unsupported(method string) error {
	advice := "use the etcd v3 client API"
	for _, a := range alternatives {
		if strings.HasPrefix(method, a.prefix) {
			advice = a.advice
			break
		}
	}
	return status.Errorf(codes.Unimplemented, "Muster does not support %s: %s", method, advice)
}
