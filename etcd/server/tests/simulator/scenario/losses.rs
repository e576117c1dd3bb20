//! Damages or replaces the files of one member, lets it run, and then replaces the member.
//!
//! The member may end, or refuse requests. Each answer that it gives must still be right. No other fault runs meanwhile,
//! because `docs/damage.md` names combinations that lose writes.

use super::operator;
use crate::cluster::events::HARMED;
use crate::cluster::{Cluster, DATABASE, Host};
use crate::machine::counts::count_if;
use crate::machine::{ms, one_in, one_of};
use crate::plan::Loss;
use crate::timeline::note;
use raftwire_testkit::{Disk, FaultDisk, SECTOR_BYTES};
use std::path::Path;
use tokio::time::sleep;

pub(super) async fn run(cluster: &'static Cluster, host: &Host, loss: Loss, is_needed: bool) {
    // A cluster of two has no quorum to remove a failed member.
    while cluster.hosts().len() < 3 {
        operator::add(cluster).await;
    }
    operator::await_health(cluster).await;
    let (copy, mut others) = (host.drive.disk().copy(), cluster.hosts());
    others.retain(|other| other.number != host.number && is_needed && loss != Loss::RecentWrites);
    let (behind, current) = others.split_at(others.len() / 2);
    let behind: Vec<_> = behind.iter().map(|it| take_down(it)).collect();
    sleep(ms(2000)).await;

    let current: Vec<_> = current.iter().map(|it| take_down(it)).collect();
    let held = (loss != Loss::SectorsOfDatabase || one_in(3)).then(|| take_down(host));
    drop(behind);
    sleep(ms(3000)).await;
    if loss == Loss::RecentWrites {
        // The member may vote again, so all others must have what it forgets.
        for other in cluster.hosts().into_iter().filter(|it| it.number != host.number) {
            operator::await_service(cluster, other).await;
        }
    }
    harm(host, loss, copy);
    drop(held);
    sleep(ms(6000)).await;
    drop(current);
    sleep(ms(3000)).await;

    let _held = take_down(host);
    operator::remove(cluster, host).await;
    operator::add(cluster).await;
}

fn take_down(host: &Host) -> impl Sized {
    note(host.number, "FAULT", "is killed, and stays down");
    host.take_down()
}

fn harm(host: &Host, loss: Loss, copy: FaultDisk) {
    note(host.number, "FAULT", format_args!("loses {loss:?}"));
    HARMED.with(|hosts| hosts.insert(host.number));
    let disk = host.drive.disk();
    // Returns the newest file with the given suffix, or sometimes the second newest.
    let recent = |end: &str| {
        let paths = disk.files().into_iter().filter(|path| path.to_string_lossy().ends_with(end));
        paths.rev().take(1 + usize::from(one_in(4))).last()
    };
    count_if(loss != Loss::SectorOfSnapshot || recent(".snap").is_some(), loss);
    match loss {
        Loss::SectorOfLog => damage_sector(&disk, &recent(".wal").unwrap()),
        Loss::SectorOfSnapshot => {
            damage_sector(&disk, &recent(".snap").unwrap_or_else(|| DATABASE.into()))
        }
        Loss::File => {
            let path = recent(one_of(&[".wal", ".wal", ".snap", "/db"]))
                .unwrap_or_else(|| DATABASE.into());
            let used =
                disk.contents(&path).unwrap().iter().rposition(|byte| *byte != 0).unwrap_or(0);
            if one_in(2) {
                note(host.number, "FAULT", format_args!("{} is removed", path.display()));
                disk.remove(&path).unwrap();
            } else {
                let length = one_of(&[0, fastrand::u64(..=used as u64)]);
                note(
                    host.number,
                    "FAULT",
                    format_args!("{} is cut to {length} bytes", path.display()),
                );
                disk.open(&path).unwrap().truncate(length).unwrap();
            }
        }
        Loss::SectorsOfDatabase => {
            for _ in 0..fastrand::u8(1..20) {
                damage_sector(&disk, Path::new(DATABASE));
            }
        }
        Loss::Directory => host.drive.0.with(|it| it.disk = FaultDisk::new(0)),
        Loss::RecentWrites => host.drive.0.with(|it| it.disk = copy),
    }
}

/// Zeroes a sector that is in use, or flips one of its bits.
fn damage_sector(disk: &FaultDisk, path: &Path) {
    let mut bytes = disk.contents(path).unwrap();
    let used = bytes
        .chunks_mut(SECTOR_BYTES)
        .enumerate()
        .filter(|(_, sector)| sector.iter().any(|byte| *byte != 0));
    // Near its end, damage to a log looks like a torn write.
    let used: Vec<_> = used.rev().take(if one_in(3) { usize::MAX } else { 8 }).collect();
    let Some((number, sector)) = fastrand::choice(used) else { return };
    match one_in(2) {
        true => sector.fill(0),
        false => sector[fastrand::usize(..sector.len())] ^= 1 << fastrand::u8(..8),
    }
    disk.open(path).unwrap().write_durably_at(sector, (number * SECTOR_BYTES) as u64).unwrap();
}
