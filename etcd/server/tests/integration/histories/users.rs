//! Requests about users and roles.

use super::History;
use super::member::Member;
use bytes::Bytes;
use prost::Message;
use raftwire_etcd::messages::*;
use std::fmt::Debug;

pub(super) const ROOT: &str = "root";
/// All passwords of a history. The user `root` always has the first one.
pub(super) const PASSWORDS: [&str; 3] = ["one", "two", ""];
const USERS: [&str; 3] = ["ann", "bob", "cy"];
const ROLES: [&str; 3] = ["r1", "r2", "r3"];

const ADD_USER: &str = "Auth/UserAdd";
const DELETE_USER: &str = "Auth/UserDelete";
const ADD_ROLE: &str = "Auth/RoleAdd";
const GRANT_ROLE: &str = "Auth/UserGrantRole";
const GRANT_PERMISSION: &str = "Auth/RoleGrantPermission";

impl History {
    /// Returns who sends a request. The empty name stands for a client without a token.
    pub(super) fn any_user(&mut self) -> &'static str {
        self.pick(&[ROOT, ROOT, ROOT, "ann", "ann", "bob", "bob", "cy", "cy", ""])
    }

    /// Gives each user a role that may read and write many keys.
    pub(super) fn add_users(&mut self) {
        for (user, role) in USERS.into_iter().zip(ROLES) {
            let at = self.any_member();
            self.add_user(at, user, role);
        }
        let at = self.any_member();
        self.grant_many_permissions(at, ROLES[0]);
    }

    fn add_user(&mut self, at: u64, user: &str, role: &str) {
        let password = PASSWORDS[0].into();
        let add = AuthUserAddRequest { name: user.into(), password, ..Default::default() };
        self.send(at, ROOT, ADD_USER, &add);
        self.send(at, ROOT, ADD_ROLE, &AuthRoleAddRequest { name: role.into() });
        let grant = AuthUserGrantRoleRequest { user: user.into(), role: role.into() };
        self.send(at, ROOT, GRANT_ROLE, &grant);
        for (perm_type, key, end) in [(0, "a", "g"), (1, "ab", "\0")] {
            let perm = Some(KeyPermission { perm_type, key: key.into(), range_end: end.into() });
            let grant = AuthRoleGrantPermissionRequest { name: role.into(), perm };
            self.send(at, ROOT, GRANT_PERMISSION, &grant);
        }
    }

    pub(super) fn change_users(&mut self, at: u64) -> bool {
        let (name, password) = (self.pick(&USERS).to_owned(), self.pick(&PASSWORDS).to_owned());
        let role = if self.one_in(12) { self.pick(&[ROOT, ""]) } else { self.pick(&ROLES) };
        let role = role.to_owned();
        let is_done = match self.random.u8(..24) {
            0..3 => {
                self.add_user(at, ROOT, ROOT);
                self.change(at, "Auth/AuthEnable", &AuthEnableRequest {})
            }
            3..5 => self.change(at, "Auth/AuthDisable", &AuthDisableRequest {}),
            5..7 => {
                let options = self.pick(&[None, Some(false), Some(true)]);
                let options = options.map(|no_password| UserAddOptions { no_password });
                let request = AuthUserAddRequest { name, password, options, ..Default::default() };
                self.change(at, ADD_USER, &request)
            }
            7 => {
                let name = if self.one_in(4) { ROOT.into() } else { name };
                self.change(at, DELETE_USER, &AuthUserDeleteRequest { name })
            }
            8..10 => {
                let request =
                    AuthUserChangePasswordRequest { name, password, ..Default::default() };
                self.change(at, "Auth/UserChangePassword", &request)
            }
            10 | 19 => {
                // Without this, few users could log in and write in a long run.
                self.send(at, ROOT, DELETE_USER, &AuthUserDeleteRequest { name: name.clone() });
                self.add_user(at, &name, &role);
                true
            }
            11 => {
                return self.change(at, GRANT_ROLE, &AuthUserGrantRoleRequest { user: name, role });
            }
            12 => {
                let request = AuthUserRevokeRoleRequest { name, role };
                return self.change(at, "Auth/UserRevokeRole", &request);
            }
            13 => return self.change(at, ADD_ROLE, &AuthRoleAddRequest { name: role }),
            14 => {
                let request = AuthRoleDeleteRequest { role };
                return self.change(at, "Auth/RoleDelete", &request);
            }
            15..18 => {
                let (key, range_end) = (self.key(), self.range_end());
                let request = AuthRoleRevokePermissionRequest { role, key, range_end };
                return self.change(at, "Auth/RoleRevokePermission", &request);
            }
            18 => {
                self.grant_many_permissions(at, &role);
                return true;
            }
            _ => return self.grant_permission(at, &role),
        };
        self.cluster.members.iter().for_each(Member::forget_tokens);
        is_done
    }

    /// Go sorts more than 12 permissions in another way, and 50 or more in a third way.
    fn grant_many_permissions(&mut self, at: u64, role: &str) {
        if (0..24).filter(|_| self.grant_permission(at, role)).count() > 12 {
            self.count("many permissions".into());
        }
    }

    /// Grants a permission. Its type may be unknown, and its range may have no keys.
    fn grant_permission(&mut self, at: u64, role: &str) -> bool {
        let key = if self.one_in(20) { Bytes::new() } else { self.key() };
        let range_end = if self.one_in(2) { self.key() } else { self.range_end() };
        let perm = Some(KeyPermission { perm_type: self.random.i32(0..4), key, range_end });
        let grant = AuthRoleGrantPermissionRequest { name: role.into(), perm };
        self.change(at, GRANT_PERMISSION, &grant)
    }

    /// Sends a change, mostly as `root`.
    fn change<Q>(&mut self, at: u64, path: &'static str, request: &Q) -> bool
    where
        Q: Message + Clone + Debug + 'static,
    {
        let user = if self.one_in(6) { self.any_user() } else { ROOT };
        self.send(at, user, path, request)
    }
}
