//! Gives each member of a scene its network namespace, its disk, its middlebox and its settings.

use std::path::Path;
use std::sync::Arc;
use std::{env, io};

use raftwire_launcher::flags::JOINS;
use raftwire_launcher::ports::Addresses;
use raftwire_relay::namespace::Namespace;

use super::scene::{Scene, Way};
use crate::member::Member;
use crate::runner::disk::Disk;
use crate::runner::error::RunError;
use crate::runner::event::Kind;
use crate::runner::helper::Helper;
use crate::runner::switch::{Links, PACKET_BYTES_MAX, Switch};

const CLIENT_PORT: u16 = 2379;
/// `middlebox.go` has the same ports for peers.
const ADVERTISED_PORT: u16 = 2380;
const HIDDEN_PORT: u16 = 2390;

/// What the members of a scene need while they run.
pub(super) struct Site {
    pub(super) switch: Arc<Switch>,
    _middleboxes: Vec<Helper>,
    _namespaces: Vec<Namespace>,
}

impl Site {
    /// Returns the members too, which do not run yet. The links have no limit on their bandwidth at first.
    pub(super) async fn build(
        scene: &Scene,
        helper: &Path,
        logs: &Path,
    ) -> Result<(Self, Vec<Member>), RunError> {
        let count = scene.members + usize::from(scene.has(|it| matches!(it, Kind::Join { .. })));
        let namespaces = (0..count).map(|at| Namespace::new(at, PACKET_BYTES_MAX));
        let (namespaces, devices): (Vec<_>, Vec<_>) = namespaces.collect::<io::Result<_>>()?;
        let mut members = members(scene, &namespaces)?;
        let mut middleboxes = Vec::new();
        for (at, (member, namespace)) in members.iter_mut().zip(&namespaces).enumerate() {
            member.wrapper = namespace.wrapper().into();
            member.whole_log = Some(logs.join(format!("m{at}.log")));
            member.flags.extend(scene.flags_of(at).iter().map(|&flag| flag.to_owned()));
            let mut own = scene.events.iter().filter(|it| it.member == at);
            if own.any(|it| matches!(it.kind, Kind::FullDisk { .. })) || !scene.is_heavy() {
                Disk::of(member).create_in_memory()?;
            }
            let words = match scene.way {
                Way::Direct => continue,
                Way::Balancer => ["forwards", "plain"],
                Way::Proxy { firewall, tunnels } => {
                    member.variables.push(("HTTP_PROXY", "http://127.0.0.1:3128"));
                    [firewall, if tunnels { "tunnels" } else { "plain" }]
                }
            };
            let log = logs.join(format!("m{at}.middlebox.log"));
            let mut middlebox =
                Helper::start(member.command(helper).arg("middlebox").args(words), &log)?;
            middlebox.receive().await?;
            middleboxes.push(middlebox);
        }
        let switch = Switch::start(devices, Links { megabits: None, ..scene.links });
        Ok((Self { switch, _middleboxes: middleboxes, _namespaces: namespaces }, members))
    }
}

/// Returns the founders, and then the member that joins, if there is a namespace for it.
fn members(scene: &Scene, namespaces: &[Namespace]) -> io::Result<Vec<Member>> {
    let addresses = |port| {
        let of = |it: &Namespace| Addresses {
            peer: (it.peer_host, port).into(),
            clients: (it.client_host, CLIENT_PORT).into(),
        };
        namespaces.iter().map(of).collect::<Vec<_>>()
    };
    let own = addresses(if scene.way == Way::Direct { ADVERTISED_PORT } else { HIDDEN_PORT });
    let (advertised, folder) = (addresses(ADVERTISED_PORT), env::temp_dir());
    let mut members =
        Member::founders_at(&advertised[..scene.members], &own, &folder, "http", &[])?;
    let joins = [JOINS.to_owned()];
    let all = Member::founders_at(&advertised, &own, &folder, "http", &joins)?;
    members.extend(all.into_iter().skip(scene.members));
    Ok(members)
}
