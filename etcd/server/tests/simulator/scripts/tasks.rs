//! Tasks of a member that take too long for a random run, or that need an operator.

use super::await_words;
use super::calls::*;
use super::{clients, roles, run_on_three, run_seeds};
use crate::cluster::{Client, Host, retry_within, until, within};
use crate::machine::{ms, up_to};
use crate::plan::{Mix, Plan};
use crate::scenario::operator::{await_health, list, move_leader};
use crate::scenario::outages::keep_down;
use crate::scenario::{with_cluster, with_judges};
use raftwire_etcd::messages::*;
use raftwire_mvcc::messages::{WatchCreateRequest, WatchResponse};
use tokio::time::sleep;

#[test]
#[ignore = "it is slow without optimisation"]
fn a_downgrade_ends_although_its_leader_loses_power() {
    run_seeds(4, |_| {
        let clients = Mix { keys: 2, watches: 1, leases: 1, ..Mix::default() };
        with_judges(Plan { clients, has_old_version: true, ..Plan::quiet(3) }, async |cluster| {
            for version in ["3.6.0", "3.5.0"] {
                let request = DowngradeRequest {
                    action: DowngradeAction::Enable.into(),
                    version: version.into(),
                };
                // The cluster refuses until it has a version, and the last downgrade has ended.
                let enable = async || {
                    Client::new(cluster).command("Maintenance/Downgrade", &request).await.ok()
                };
                retry_within(ms(20_000), "to begin a downgrade", enable).await;
                sleep(up_to(ms(1000))).await;
                keep_down(roles(cluster).0, Host::lose_power, ms(500)).await;
                await_health(cluster).await;
                for host in cluster.hosts() {
                    let is_ready = async || status(cluster, host).await.storage_version == version;
                    until(ms(20_000), "to lower the storage version", is_ready).await;
                }
            }
            let has_ended = async || {
                !status(cluster, roles(cluster).0).await.downgrade_info.is_some_and(|it| it.enabled)
            };
            until(ms(10_000), "to end the downgrade", has_ended).await;
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn the_automatic_compaction_keeps_its_retention_across_a_change_of_the_leader() {
    run_seeds(3, |case| {
        // With these pauses, both modes keep the last 10 writes and compact once every 10 writes.
        let (flags, pause, has_users) = match case.seed % 3 {
            0 => ("--auto-compaction-retention=10s", ms(1000), false),
            1 => ("--auto-compaction-retention=10s", ms(1000), true),
            _ => (
                "--auto-compaction-mode=revision --auto-compaction-retention=10",
                ms(30_000),
                false,
            ),
        };
        with_cluster(Plan { has_users, ..Plan::quiet(2).with_flags(flags) }, async |cluster| {
            for revision in 2..45 {
                write(&mut Client::new(cluster)).await.unwrap();
                for client in &mut clients(cluster) {
                    let keeps_new = revision <= 9 || !is_compacted(client, revision - 9).await;
                    assert!(keeps_new, "too much is compacted");
                    let drops_old = revision <= 22 || is_compacted(client, revision - 22).await;
                    assert!(drops_old, "too little is compacted");
                }
                if revision == 25 {
                    move_leader(cluster, roles(cluster).1[0].number).await.unwrap();
                }
                sleep(pause).await;
            }
            for host in [1, 2] {
                await_words(host, "finished scheduled compaction").await;
            }
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_quiet_watch_gets_its_progress_periodically_and_on_request() {
    run_on_three(4, "--watch-progress-notify-interval=1s", async |cluster, seed| {
        let (client, progress_notify) = (&mut Client::at(cluster, 1), seed % 2 == 0);
        let (requests, responses) = client.connect().await.unwrap().begin("Watch/Watch");
        let send = |operation| requests.send(&WatchRequest { operation: Some(operation) });
        send(WatchOperation::Create(WatchCreateRequest {
            key: "quiet".into(),
            progress_notify,
            ..Default::default()
        }));
        let mut responses = responses.await.unwrap();
        let mut next = async || responses.next::<WatchResponse>().await.unwrap().unwrap();
        assert!(next().await.created);
        for (revision, key) in (2..).zip(["other", "quiet", "other"]) {
            put(client, key, 0).await.unwrap();
            if key == "quiet" {
                assert_eq!(next().await.events.len(), 1);
            }
            if !progress_notify {
                send(WatchOperation::Progress(WatchProgressRequest {}));
            }
            let progress = within(ms(3000), "for the progress", next()).await;
            assert_eq!(progress.header.unwrap().revision, revision);
        }
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_member_publishes_new_client_addresses_after_a_restart() {
    run_on_three(2, "", async |cluster, _| {
        let (host, url) = (cluster.any_host(), "http://127.0.2.1:2379");
        host.add_flag(&format!("--advertise-client-urls={url}"));
        host.kill();
        await_health(cluster).await;
        for client in &mut clients(cluster) {
            let members = list(client, true).await.unwrap();
            assert!(members.iter().any(|it| it.client_urls == [url]), "{members:?}");
        }
    });
}
