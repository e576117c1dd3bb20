//! Finds the two programs that a member can run.

use std::env;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};

use crate::member::{COMMAND, Kind, Program};
use crate::runner::error::RunError;

const HOW_TO_GET_ETCD: &str = "Name the program etcd, 3.4 to 3.7, with --etcd PATH, or put it on \
    the PATH.\nTo get it, unpack a release from https://github.com/etcd-io/etcd/releases, or run \
    `apt-get download etcd-server && dpkg -x etcd-server_*.deb .` for usr/bin/etcd.";

pub(super) struct Programs {
    pub(super) etcd: Program,
    pub(super) raftwire: Program,
}

impl Programs {
    pub(super) async fn find(
        etcd: Option<&Path>,
        raftwire: Option<&Path>,
    ) -> Result<Self, RunError> {
        let etcd = match etcd.map(Path::to_owned).or_else(etcd_on_path) {
            Some(path) => Program::at(&path, Kind::Etcd).await,
            None => Err("there is no etcd on the PATH".to_owned()),
        };
        let etcd = etcd.map_err(|why| RunError::Setup(format!("{why}\n{HOW_TO_GET_ETCD}")))?;
        let raftwire = match raftwire {
            Some(path) => Program::at(path, Kind::Raftwire).await.map_err(|why| {
                RunError::Setup(format!("{why}\n--raftwire needs the program raftwire-etcd."))
            })?,
            None => Program {
                kind: Kind::Raftwire,
                label: format!("raftwire {}", env!("CARGO_PKG_VERSION")),
                path: env::current_exe()?,
                subcommand: Some(COMMAND),
            },
        };
        Ok(Self { etcd, raftwire })
    }
}

fn etcd_on_path() -> Option<PathBuf> {
    let folders = env::var_os("PATH")?;
    let mut paths = env::split_paths(&folders).map(|folder| folder.join("etcd"));
    paths.find(|path| path.is_file() && access(path, Access::EXEC_OK).is_ok())
}
