//! The service `Auth`.
//!
//! Changes go through the log, where each member checks them. Some releases of etcd apply an invalid change or end at
//! it, so the service checks changes too. Reads are linearizable, and write no entry.

use crate::auth::{Caller, Permission, login};
use crate::error::Error;
use crate::member::{Member, propose};
use crate::messages::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthRoleDeleteRequest,
    AuthRoleGetRequest, AuthRoleGetResponse, AuthRoleGrantPermissionRequest, AuthRoleListRequest,
    AuthRoleListResponse, AuthRoleRevokePermissionRequest, AuthStatusRequest, AuthStatusResponse,
    AuthUserAddRequest, AuthUserChangePasswordRequest, AuthUserDeleteRequest, AuthUserGetRequest,
    AuthUserGetResponse, AuthUserGrantRoleRequest, AuthUserListRequest, AuthUserListResponse,
    AuthUserRevokeRoleRequest, AuthenticateRequest, AuthenticateResponse, HeaderResponse,
    KeyPermission, PermissionType,
};
use crate::state::auth::{ROOT, check_name, check_permission};
use crate::state::tags;
use crate::state::{Cluster, Proposal};
use bytes::Bytes;
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct Auth {
    pub(super) member: Arc<Member>,
}

/// Makes the methods whose requests go into the log as they are.
macro_rules! changes {
    ($($name:ident($request:ty) = $tag:ident;)*) => {$(
        pub(super) async fn $name(&self, caller: &Caller, request: $request) -> Result<HeaderResponse, Error> {
            self.propose(caller, Ok(()), Proposal::control(tags::$tag, &request)).await
        }
    )*};
}

impl Auth {
    changes! {
        enable(AuthEnableRequest) = ENABLE;
        disable(AuthDisableRequest) = DISABLE;
        delete_user(AuthUserDeleteRequest) = DELETE_USER;
        grant_role(AuthUserGrantRoleRequest) = GRANT_ROLE;
        revoke_role(AuthUserRevokeRoleRequest) = REVOKE_ROLE;
        delete_role(AuthRoleDeleteRequest) = DELETE_ROLE;
        revoke_permission(AuthRoleRevokePermissionRequest) = REVOKE_PERMISSION;
    }

    pub(super) async fn add_role(
        &self,
        caller: &Caller,
        request: AuthRoleAddRequest,
    ) -> Result<HeaderResponse, Error> {
        let valid = check_name(request.name.as_bytes());
        self.propose(caller, valid, Proposal::control(tags::ADD_ROLE, &request)).await
    }

    pub(super) async fn grant_permission(
        &self,
        caller: &Caller,
        request: AuthRoleGrantPermissionRequest,
    ) -> Result<HeaderResponse, Error> {
        let valid = request.perm.as_ref().map_or(Err(Error::PermissionNotGiven), check_permission);
        self.propose(caller, valid, Proposal::control(tags::GRANT_PERMISSION, &request)).await
    }

    pub(super) async fn add_user(
        &self,
        caller: &Caller,
        mut request: AuthUserAddRequest,
    ) -> Result<HeaderResponse, Error> {
        if request.options.is_some_and(|options| options.no_password) {
            request.password.clear();
        } else {
            request.hashed_password = self.hash(&mut request.password).await?;
        }
        let valid = check_name(request.name.as_bytes());
        self.propose(caller, valid, Proposal::control(tags::ADD_USER, &request)).await
    }

    pub(super) async fn change_password(
        &self,
        caller: &Caller,
        mut request: AuthUserChangePasswordRequest,
    ) -> Result<HeaderResponse, Error> {
        let mut valid = Ok(());
        if !request.password.is_empty() {
            request.hashed_password = self.hash(&mut request.password).await?;
        } else if !request.hashed_password.is_empty() && self.needs_plain_passwords() {
            valid = Err(Error::InvalidAuthChange);
        }
        self.propose(caller, valid, Proposal::control(tags::CHANGE_PASSWORD, &request)).await
    }

    pub(super) async fn authenticate(
        &self,
        _: &Caller,
        AuthenticateRequest { name, password }: AuthenticateRequest,
    ) -> Result<AuthenticateResponse, Error> {
        let token = login::log_in(&self.member, name, password).await?;
        Ok(AuthenticateResponse { header: self.member.current_header(), token })
    }

    pub(super) async fn status(
        &self,
        caller: &Caller,
        _: AuthStatusRequest,
    ) -> Result<AuthStatusResponse, Error> {
        let auth = &self.read(caller, |_, _| true).await?.auth;
        let header = self.member.current_header();
        Ok(AuthStatusResponse { header, enabled: auth.is_enabled, auth_revision: auth.revision })
    }

    /// Users may ask about themselves.
    pub(super) async fn user(
        &self,
        caller: &Caller,
        AuthUserGetRequest { name }: AuthUserGetRequest,
    ) -> Result<AuthUserGetResponse, Error> {
        let cluster = self.read(caller, |_, own| own == name).await?;
        let roles = texts(&cluster.auth.user(name.as_bytes()).ok_or(Error::UserNotFound)?.roles);
        Ok(AuthUserGetResponse { header: self.member.current_header(), roles })
    }

    pub(super) async fn users(
        &self,
        caller: &Caller,
        _: AuthUserListRequest,
    ) -> Result<AuthUserListResponse, Error> {
        let users = texts(self.read(caller, |_, _| false).await?.auth.user_names());
        Ok(AuthUserListResponse { header: self.member.current_header(), users })
    }

    /// Users may ask about their own roles.
    pub(super) async fn role(
        &self,
        caller: &Caller,
        AuthRoleGetRequest { role }: AuthRoleGetRequest,
    ) -> Result<AuthRoleGetResponse, Error> {
        let is_own = |cluster: &Cluster, own: &str| {
            cluster.auth.user(own.as_bytes()).is_some_and(|user| user.has_role(role.as_bytes()))
        };
        let cluster = self.read(caller, is_own).await?;
        let mut perm =
            cluster.auth.role(role.as_bytes()).ok_or(Error::RoleNotFound)?.permissions.clone();
        if role == ROOT {
            let perm_type = PermissionType::ReadWrite.into();
            perm = vec![KeyPermission { perm_type, key: Bytes::new(), range_end: "\0".into() }];
        }
        Ok(AuthRoleGetResponse { header: self.member.current_header(), perm })
    }

    pub(super) async fn roles(
        &self,
        caller: &Caller,
        _: AuthRoleListRequest,
    ) -> Result<AuthRoleListResponse, Error> {
        let roles = texts(self.read(caller, |_, _| false).await?.auth.role_names());
        Ok(AuthRoleListResponse { header: self.member.current_header(), roles })
    }

    /// Returns the newest users and roles to root, and to a caller whose name `is_allowed` accepts.
    async fn read(
        &self,
        caller: &Caller,
        is_allowed: impl FnOnce(&Cluster, &str) -> bool,
    ) -> Result<Arc<Cluster>, Error> {
        self.member.read().await?;
        let (user, cluster) = (caller.user(&self.member)?, self.member.cluster());
        let name = user.as_ref().map_or("", |user| &user.name);
        if !is_allowed(&cluster, name) {
            cluster.auth.access(name.as_bytes(), 0).map_or(Ok(()), |access| access.check_root())?;
        }
        Ok(cluster)
    }

    /// Proposes a change if the caller is root, and if the request is `valid`.
    async fn propose(
        &self,
        caller: &Caller,
        valid: Result<(), Error>,
        proposal: Proposal,
    ) -> Result<HeaderResponse, Error> {
        caller.admit(&self.member, Permission::Root).await.and(valid)?;
        propose(&self.member, caller.user(&self.member)?.as_ref(), proposal).await?;
        Ok(HeaderResponse { header: self.member.current_header() })
    }

    /// Returns the hash of a password, and clears the password unless the entry needs it.
    async fn hash(&self, password: &mut String) -> Result<String, Error> {
        let hash = login::hash(&self.member, password.clone()).await?;
        if !self.needs_plain_passwords() {
            password.clear();
        }
        Ok(hash)
    }

    fn needs_plain_passwords(&self) -> bool {
        self.member.state().rules().needs_plain_passwords()
    }
}

fn texts<'a>(names: impl IntoIterator<Item = &'a Bytes>) -> Vec<String> {
    names.into_iter().map(|name| String::from_utf8_lossy(name).into_owned()).collect()
}
