//! TLS and users for a cluster, as a careful operator sets them up.

use std::path::{Path, PathBuf};

use raftwire::tls::{Tls, TlsConfig};
use raftwire_etcd::messages::{
    AuthEnableRequest, AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthUserAddRequest,
    AuthUserGrantRoleRequest, AuthenticateRequest, AuthenticateResponse, KeyPermission,
    PermissionType,
};

use crate::grpc::Channel;

/// The user who checks and compacts the cluster.
pub(super) const ROOT: &str = "root";
/// The user of the measured clients. Unlike with root, the members check each key against this user's role.
pub(super) const CLIENT: &str = "client";

/// The cluster listens only on loopback, and lives for seconds.
const PASSWORD: &str = "bench";

/// Generates a certificate in `folder`. Returns TLS for clients, the certificate's file, and the flags for the members.
pub(super) fn tls(folder: &Path) -> Result<(Tls, PathBuf, Vec<String>), String> {
    let mut config =
        TlsConfig::self_signed(folder, &["127.0.0.1"], 1).map_err(|error| error.to_string())?;
    config.protocols = vec!["h2".to_owned()];
    let flags = vec![
        format!("--cert-file={}", config.certificate.certificate.display()),
        format!("--key-file={}", config.certificate.key.display()),
        "--peer-auto-tls".to_owned(),
    ];
    let certificate = config.certificate.certificate.clone();
    Ok((Tls::new(config).map_err(|error| error.to_string())?, certificate, flags))
}

/// Adds both users, and turns the authentication on.
pub(super) async fn enable(member: &Channel) -> Result<(), String> {
    for name in [ROOT, CLIENT].map(str::to_owned) {
        let password = PASSWORD.to_owned();
        let user = AuthUserAddRequest { name: name.clone(), password, ..Default::default() };
        member.ask::<()>("Auth/UserAdd", &user).await?;
        member.ask::<()>("Auth/RoleAdd", &AuthRoleAddRequest { name: name.clone() }).await?;
        let grant = AuthUserGrantRoleRequest { user: name.clone(), role: name };
        member.ask::<()>("Auth/UserGrantRole", &grant).await?;
    }
    // The keys of the clients are numbers, and `:` follows `9`.
    let perm_type = PermissionType::ReadWrite.into();
    let perm = Some(KeyPermission { perm_type, key: "0".into(), range_end: ":".into() });
    let grant = AuthRoleGrantPermissionRequest { name: CLIENT.to_owned(), perm };
    member.ask::<()>("Auth/RoleGrantPermission", &grant).await?;
    member.ask("Auth/AuthEnable", &AuthEnableRequest {}).await
}

/// Returns a token that all members accept.
pub(super) async fn log_in(member: &Channel, user: &str) -> Result<String, String> {
    let request = AuthenticateRequest { name: user.to_owned(), password: PASSWORD.to_owned() };
    Ok(member.ask::<AuthenticateResponse>("Auth/Authenticate", &request).await?.token)
}
