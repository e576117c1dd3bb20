//! The table of methods. Transports, admission and metrics know the methods only from it.
//!
//! `docs/architecture.md` says how to add a method.

use super::decode::Input;
use super::encode::{Encoded, Response};
use super::services::Services;
use crate::auth::{Caller, Permission};
use crate::error::Error;
use crate::messages::*;
use futures_util::future::BoxFuture;
use raftwire_mvcc::messages::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RangeRequest, RangeResponse,
    TxnRequest, TxnResponse, WatchResponse,
};
use std::sync::Arc;

/// A row of the table.
pub(crate) struct Method {
    /// The path for gRPC is `/SERVICE/NAME`.
    pub(crate) service: &'static str,
    pub(crate) name: &'static str,
    pub(crate) kind: Kind,
    /// The paths for JSON.
    routes: &'static [&'static str],
    #[cfg(test)]
    pub(super) permission: Permission,
    pub(super) served_by: ServedBy,
    pub(super) priority: Priority,
    /// Checks the caller, decodes the requests, calls the function of the service, and encodes the responses.
    pub(super) run: Run,
    /// Decodes a request, and encodes it again.
    #[cfg(feature = "__fuzzing")]
    pub(crate) recode: fn(bytes::Bytes) -> Result<Vec<u8>, Error>,
    /// Asserts that the types of the request and of the response match their descriptors.
    #[cfg(test)]
    pub(super) assert_types: [fn(&prost_reflect::MessageDescriptor); 2],
}

type Run = fn(Arc<Services>, Caller, Input) -> BoxFuture<'static, Result<Encoded, Error>>;

/// How many messages a method takes and returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// One request, and one response.
    Unary,
    /// One request. The client must keep reading the responses, because they hold memory or delay compactions.
    Download,
    /// One request. The client may read the responses as slowly as it likes.
    Subscription,
    /// Several requests, and several responses.
    Bidirectional,
}

/// Which members serve a method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ServedBy {
    Voters,
    /// Voters and learners. A learner serves only serializable ranges.
    AnyMember,
}

/// Which requests are served first under overload, and which are refused first when the memory is short.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Priority {
    /// The method keeps leases alive, or tells an operator about the cluster.
    First,
    Normal,
    /// The method may keep its request for any time. So its requests must leave room for the others.
    Low,
}

/// Makes the table. The compiler checks the kind and the types of each row against its function.
macro_rules! methods {
    ($(
        $service:literal $name:literal $kind:ident $field:ident.$function:ident($request:ty) -> $response:ty,
        $routes:expr, $permission:ident, $served_by:ident, $priority:ident;
    )*) => {
        &[$(Method {
            service: $service,
            name: $name,
            kind: Kind::$kind,
            routes: &$routes,
            #[cfg(test)]
            permission: Permission::$permission,
            served_by: ServedBy::$served_by,
            priority: Priority::$priority,
            run: |services, caller, input| Box::pin(async move {
                // Lease renewals skip both checks. They must work even while this member's store is locked or damaged.
                if const { !matches!($name.as_bytes(), b"LeaseKeepAlive") } {
                    // A damaged member still answers `Status` and health checks, so that the operator can see the damage.
                    if const { !matches!($name.as_bytes(), b"Status") && !matches!($service.as_bytes(), b"grpc.health.v1.Health") } {
                        services.member.check_trusted()?;
                    }
                    services.member.await_unlocked().await;
                }
                if const { matches!($service.as_bytes(), b"etcdserverpb.Watch") } {
                    caller.await_login(&services.member).await;
                }
                caller.admit(&services.member, Permission::$permission).await?;
                let function = |request| services.$field.$function(&caller, request);
                methods!(@$kind function, input, $request, $response)
            }),
            #[cfg(feature = "__fuzzing")]
            recode: |message| {
                <$request as super::decode::Request<$request>>::from_client(message)
                    .map(|request| prost::Message::encode_to_vec(&request))
            },
            #[cfg(test)]
            assert_types: {
                use crate::messages::tests::assert_matches;
                [assert_matches::<$request>, assert_matches::<$response>]
            },
        }),*]
    };
    (@Unary $function:ident, $input:ident, $request:ty, $response:ty) => {
        Response::<$response>::into_encoded($function($input.one::<$request, _>().await?).await?)
    };
    (@Bidirectional $function:ident, $input:ident, $request:ty, $response:ty) => {
        Ok(Encoded::stream::<$response>($function($input.many::<$request>())))
    };
    (@$download_or_subscription:ident $function:ident, $input:ident, $request:ty, $response:ty) => {
        Ok(Encoded::stream::<$response>($function($input.one::<$request, _>().await?).await?))
    };
}

/// The second line of a row has the paths for JSON, who may call the method, which members serve it, and its priority.
/// The rights to keys are checked later, in `state/auth/access.rs`.
///
/// Add a row at the end, because the fuzzers' inputs name a method by its position.
const METHODS: &[Method] = methods! {
    "etcdserverpb.KV" "Range" Unary kv.range(RangeRequest) -> RangeResponse,
        ["/v3/kv/range"], User, AnyMember, Normal;
    "etcdserverpb.KV" "RangeStream" Download kv.range_stream(RangeRequest) -> RangeStreamResponse,
        [], User, Voters, Normal;
    "etcdserverpb.KV" "Put" Unary kv.put(PutRequest) -> PutResponse,
        ["/v3/kv/put"], User, Voters, Normal;
    "etcdserverpb.KV" "DeleteRange" Unary kv.delete_range(DeleteRangeRequest) -> DeleteRangeResponse,
        ["/v3/kv/deleterange"], User, Voters, Normal;
    "etcdserverpb.KV" "Txn" Unary kv.txn(TxnRequest) -> TxnResponse,
        ["/v3/kv/txn"], User, Voters, Normal;
    "etcdserverpb.KV" "Compact" Unary kv.compact(CompactionRequest) -> CompactionResponse,
        ["/v3/kv/compaction"], Root, Voters, Normal;

    "etcdserverpb.Watch" "Watch" Bidirectional watch.watch(WatchRequest) -> WatchResponse,
        ["/v3/watch"], Anyone, Voters, Normal;

    "etcdserverpb.Lease" "LeaseGrant" Unary lease.grant(LeaseGrantRequest) -> LeaseGrantResponse,
        ["/v3/lease/grant"], User, Voters, Normal;
    "etcdserverpb.Lease" "LeaseRevoke" Unary lease.revoke(LeaseRevokeRequest) -> LeaseRevokeResponse,
        ["/v3/lease/revoke", "/v3/kv/lease/revoke"], User, Voters, Normal;
    "etcdserverpb.Lease" "LeaseKeepAlive" Bidirectional lease.keep_alive(LeaseKeepAliveRequest) -> LeaseKeepAliveResponse,
        ["/v3/lease/keepalive"], User, Voters, First;
    "etcdserverpb.Lease" "LeaseTimeToLive" Unary lease.time_to_live(LeaseTimeToLiveRequest) -> LeaseTimeToLiveResponse,
        ["/v3/lease/timetolive", "/v3/kv/lease/timetolive"], User, Voters, Normal;
    "etcdserverpb.Lease" "LeaseLeases" Unary lease.list(LeaseLeasesRequest) -> LeaseLeasesResponse,
        ["/v3/lease/leases", "/v3/kv/lease/leases"], User, Voters, Normal;

    "etcdserverpb.Cluster" "MemberAdd" Unary cluster.add(MemberAddRequest) -> MemberAddResponse,
        ["/v3/cluster/member/add"], Root, Voters, First;
    "etcdserverpb.Cluster" "MemberRemove" Unary cluster.remove(MemberIdRequest) -> MembersResponse,
        ["/v3/cluster/member/remove"], Root, Voters, First;
    "etcdserverpb.Cluster" "MemberUpdate" Unary cluster.update(MemberUpdateRequest) -> MembersResponse,
        ["/v3/cluster/member/update"], Root, Voters, First;
    "etcdserverpb.Cluster" "MemberList" Unary cluster.list(MemberListRequest) -> MembersResponse,
        ["/v3/cluster/member/list"], User, Voters, First;
    "etcdserverpb.Cluster" "MemberPromote" Unary cluster.promote(MemberIdRequest) -> MembersResponse,
        ["/v3/cluster/member/promote"], Root, Voters, First;

    "etcdserverpb.Maintenance" "Alarm" Unary maintenance.alarm(AlarmRequest) -> AlarmResponse,
        ["/v3/maintenance/alarm"], User, Voters, First;
    "etcdserverpb.Maintenance" "Status" Unary maintenance.status(StatusRequest) -> StatusResponse,
        ["/v3/maintenance/status"], User, AnyMember, First;
    "etcdserverpb.Maintenance" "Defragment" Unary maintenance.defragment(DefragmentRequest) -> DefragmentResponse,
        ["/v3/maintenance/defragment"], Root, Voters, Normal;
    "etcdserverpb.Maintenance" "Hash" Unary maintenance.hash(HashRequest) -> HashResponse,
        ["/v3/maintenance/hash"], Root, Voters, Normal;
    "etcdserverpb.Maintenance" "HashKV" Unary maintenance.hash_kv(HashKvRequest) -> HashKvResponse,
        ["/v3/maintenance/hashkv"], Root, Voters, Normal;
    "etcdserverpb.Maintenance" "Snapshot" Download maintenance.snapshot(SnapshotRequest) -> SnapshotResponse,
        ["/v3/maintenance/snapshot"], Root, AnyMember, Normal;
    "etcdserverpb.Maintenance" "MoveLeader" Unary maintenance.move_leader(MoveLeaderRequest) -> MoveLeaderResponse,
        ["/v3/maintenance/transfer-leadership"], Root, Voters, Normal;
    "etcdserverpb.Maintenance" "Downgrade" Unary maintenance.downgrade(DowngradeRequest) -> DowngradeResponse,
        ["/v3/maintenance/downgrade"], Root, Voters, Normal;

    "etcdserverpb.Auth" "AuthEnable" Unary auth.enable(AuthEnableRequest) -> HeaderResponse,
        ["/v3/auth/enable"], Root, Voters, Normal;
    "etcdserverpb.Auth" "AuthDisable" Unary auth.disable(AuthDisableRequest) -> HeaderResponse,
        ["/v3/auth/disable"], Root, Voters, Normal;
    "etcdserverpb.Auth" "AuthStatus" Unary auth.status(AuthStatusRequest) -> AuthStatusResponse,
        ["/v3/auth/status"], Anyone, Voters, Normal;
    "etcdserverpb.Auth" "Authenticate" Unary auth.authenticate(AuthenticateRequest) -> AuthenticateResponse,
        ["/v3/auth/authenticate"], Anyone, Voters, Low;
    "etcdserverpb.Auth" "UserAdd" Unary auth.add_user(AuthUserAddRequest) -> HeaderResponse,
        ["/v3/auth/user/add"], Root, Voters, Normal;
    "etcdserverpb.Auth" "UserGet" Unary auth.user(AuthUserGetRequest) -> AuthUserGetResponse,
        ["/v3/auth/user/get"], User, Voters, Normal;
    "etcdserverpb.Auth" "UserList" Unary auth.users(AuthUserListRequest) -> AuthUserListResponse,
        ["/v3/auth/user/list"], Root, Voters, Normal;
    "etcdserverpb.Auth" "UserDelete" Unary auth.delete_user(AuthUserDeleteRequest) -> HeaderResponse,
        ["/v3/auth/user/delete"], Root, Voters, Normal;
    "etcdserverpb.Auth" "UserChangePassword" Unary auth.change_password(AuthUserChangePasswordRequest) -> HeaderResponse,
        ["/v3/auth/user/changepw"], Root, Voters, Normal;
    "etcdserverpb.Auth" "UserGrantRole" Unary auth.grant_role(AuthUserGrantRoleRequest) -> HeaderResponse,
        ["/v3/auth/user/grant"], Root, Voters, Normal;
    "etcdserverpb.Auth" "UserRevokeRole" Unary auth.revoke_role(AuthUserRevokeRoleRequest) -> HeaderResponse,
        ["/v3/auth/user/revoke"], Root, Voters, Normal;
    "etcdserverpb.Auth" "RoleAdd" Unary auth.add_role(AuthRoleAddRequest) -> HeaderResponse,
        ["/v3/auth/role/add"], Root, Voters, Normal;
    "etcdserverpb.Auth" "RoleGet" Unary auth.role(AuthRoleGetRequest) -> AuthRoleGetResponse,
        ["/v3/auth/role/get"], User, Voters, Normal;
    "etcdserverpb.Auth" "RoleList" Unary auth.roles(AuthRoleListRequest) -> AuthRoleListResponse,
        ["/v3/auth/role/list"], Root, Voters, Normal;
    "etcdserverpb.Auth" "RoleDelete" Unary auth.delete_role(AuthRoleDeleteRequest) -> HeaderResponse,
        ["/v3/auth/role/delete"], Root, Voters, Normal;
    "etcdserverpb.Auth" "RoleGrantPermission" Unary auth.grant_permission(AuthRoleGrantPermissionRequest) -> HeaderResponse,
        ["/v3/auth/role/grant"], Root, Voters, Normal;
    "etcdserverpb.Auth" "RoleRevokePermission" Unary auth.revoke_permission(AuthRoleRevokePermissionRequest) -> HeaderResponse,
        ["/v3/auth/role/revoke"], Root, Voters, Normal;

    "v3lockpb.Lock" "Lock" Unary lock.lock(LockRequest) -> LockResponse,
        ["/v3/lock/lock"], User, Voters, Low;
    "v3lockpb.Lock" "Unlock" Unary lock.unlock(UnlockRequest) -> HeaderResponse,
        ["/v3/lock/unlock"], User, Voters, Normal;

    "v3electionpb.Election" "Campaign" Unary election.campaign(CampaignRequest) -> CampaignResponse,
        ["/v3/election/campaign"], User, Voters, Low;
    "v3electionpb.Election" "Proclaim" Unary election.proclaim(ProclaimRequest) -> HeaderResponse,
        ["/v3/election/proclaim"], User, Voters, Normal;
    "v3electionpb.Election" "Leader" Unary election.leader(LeaderRequest) -> LeaderResponse,
        ["/v3/election/leader"], User, Voters, Normal;
    "v3electionpb.Election" "Observe" Subscription election.observe(LeaderRequest) -> LeaderResponse,
        ["/v3/election/observe"], User, Voters, Low;
    "v3electionpb.Election" "Resign" Unary election.resign(ResignRequest) -> HeaderResponse,
        ["/v3/election/resign"], User, Voters, Normal;

    "grpc.health.v1.Health" "Check" Unary health.check(HealthCheckRequest) -> HealthCheckResponse,
        [], Anyone, Voters, First;
    "grpc.health.v1.Health" "Watch" Subscription health.watch(HealthCheckRequest) -> HealthCheckResponse,
        [], Anyone, Voters, Low;
};

/// The position of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MethodId(usize);

impl MethodId {
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        (0..METHODS.len()).map(Self)
    }

    /// Finds the method with this path for gRPC.
    pub(crate) fn of_path(path: &str) -> Option<Self> {
        let (service, name) = path.strip_prefix('/')?.split_once('/')?;
        METHODS.iter().position(|method| method.name == name && method.service == service).map(Self)
    }

    /// Finds the method with this path for JSON.
    pub(crate) fn of_route(path: &str) -> Option<Self> {
        METHODS.iter().position(|method| method.routes.contains(&path)).map(Self)
    }

    pub(super) const fn position(self) -> usize {
        self.0
    }

    pub(crate) const fn row(self) -> &'static Method {
        &METHODS[self.0]
    }
}
