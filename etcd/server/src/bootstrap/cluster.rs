//! Finds out which cluster this member belongs to, and who the others are.
//!
//! | log | `--initial-cluster-state` | what happens |
//! |---|---|---|
//! | exists | | the member continues. Its ids are in the log |
//! | none | `new` | all founders compute the same ids from their addresses, and wait until most of them answer |
//! | none | `existing` | another member knows the ids |
//!
//! A member without a log must be new. One that has lost its log has forgotten its votes and the entries
//! that it acknowledged. So it refuses to start if another member lists it as started. It asks
//! the members in its flags, and those that call it.

use super::advice::OTHER_VOTER;
use super::callers::{self, Callers};
use super::data_dir::wal_dir;
use super::founders::{self, Founders, FoundersError, hosts};
use super::ports::Ports;
use super::roll_call::{self, Answer, shown};
use super::{only_voter, stop_mark};
use crate::config::{ClusterState, Config};
use crate::peer::PeerClient;
use crate::state::{self, cluster_id, member_id};
use crate::tasks::Reminder;
use futures_util::future::join_all;
use raftwire::transport::PeerUrl;
use raftwire::{ClusterId, MemberId};
use raftwire_consensus::json::{MemberJson, go_json};
use raftwire_consensus::{Founder, NodeConfig};
use raftwire_storage::wal::{self, Metadata, WalError};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;
use thiserror::Error;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

/// How long a member may take to list the others, as in etcd.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
/// How long a joining member retries after timeouts. The limit makes a wrong address end in an error.
const HANG_TIME_MAX: Duration = Duration::from_mins(2);
/// How long a founder may take, as in etcd.
const FOUNDER_ANSWER_TIME_MAX: Duration = Duration::from_secs(1);
/// How long to wait before founders are asked again.
const FOUNDER_PAUSE: Duration = Duration::from_millis(50);

/// Why the cluster is unknown.
#[derive(Debug, Error)]
pub(super) enum ClusterError {
    #[error("{0}")]
    Founders(#[from] FoundersError),
    #[error(
        "no member of --initial-cluster answers: {0}. With --initial-cluster-state existing, the list \
        needs a member that runs: copy the one that `etcdctl member add` has printed. Only to found a \
        new cluster, write --initial-cluster-state new"
    )]
    NoAnswer(String),
    #[error(
        "the cluster has no member with the addresses of --initial-advertise-peer-urls, which are \
        {advertised}. Its members have {listed}. Add this one first: `etcdctl member add NAME \
        --peer-urls={advertised}`"
    )]
    NotAdded { advertised: String, listed: String },
    #[error(
        "member {0} has already been bootstrapped, but its data directory is empty. Check --data-dir. If \
        the data is lost, remove the member from the cluster, and add a new one"
    )]
    HasStarted(MemberId),
    #[error(
        "member {id} has already been bootstrapped, but its data directory is empty. Its cluster still \
        runs: {caller} has called. Check --data-dir. If the data is lost, remove the member from the \
        cluster, add a new one, and start with --initial-cluster-state existing. If the others have no \
        quorum, see docs/damage.md. To found a new cluster instead, stop the old members, or choose \
        another --initial-cluster-token"
    )]
    StillRuns { id: MemberId, caller: String },
    #[error(
        "this member is the only voter in its log, but its cluster has gone on without that log: {0} \
        has called. {OTHER_VOTER}"
    )]
    WentOn(String),
    #[error(
        "the cluster exists, and has removed the founder {0}. To join it as a new member, run `etcdctl \
        member add`, and start with --initial-cluster-state existing"
    )]
    WasRemoved(MemberId),
    #[error("cannot answer the other members: {0}")]
    Listen(#[from] io::Error),
    #[error("cannot read the log: {0}")]
    Log(#[from] WalError),
}

/// The names of the founders, by their ids.
type Names = BTreeMap<u64, String>;

/// Returns the settings of the member, and adds the names of the founders that it knows.
///
/// `is_alone` says that the log, if there is one, has no other voter.
pub(super) async fn find(
    config: &Config,
    ports: &Ports,
    is_alone: bool,
    names: &mut Names,
) -> Result<NodeConfig, ClusterError> {
    let owner = wal::owner(&*config.world.disk(), &wal_dir(config))?;
    let (id, cluster, members) = match (owner, config.initial_cluster_state) {
        (Some(Metadata { member, cluster }), state) => {
            // An operator who tells the only voter to join has just added it to another cluster.
            let has_just_stopped =
                stop_mark::take(&config.data_dir()) && state == ClusterState::New;
            let is_current = has_just_stopped || config.founding.force_new_cluster;
            if is_alone && !is_current && callers::are_possible(config) {
                only_voter::check_log(config, ports, ClusterId(cluster)).await?;
            }
            let urls = config.initial_advertise_peer_urls.clone();
            let this = Founder { id: MemberId(member), urls, is_learner: false };
            (this.id, ClusterId(cluster), vec![this])
        }
        (None, ClusterState::New) => found(config, ports, names).await?,
        (None, ClusterState::Existing) => join(config, &ports.peer_client()).await?,
    };
    names.insert(id.0, config.name.clone());
    Ok(NodeConfig { members, ..config.node(id, cluster) })
}

type Cluster = (MemberId, ClusterId, Vec<Founder>);

async fn found(config: &Config, ports: &Ports, names: &mut Names) -> Result<Cluster, ClusterError> {
    let Founders { own, others, names: listed } = Founders::find(config).await?;
    let token = founders::token(config);
    names.extend(others.iter().map(|urls| member_id(urls, token).0).zip(listed));
    let id = member_id(&own, token);
    let founder = |mut urls: Vec<PeerUrl>| {
        // All founders write the same first entries, and etcd sorts the addresses in them.
        urls.sort();
        Founder { id: member_id(&urls, token), urls, is_learner: false }
    };
    let members: Vec<_> = others.into_iter().chain([own]).map(founder).collect();
    let cluster = cluster_id(members.iter().map(|founder| founder.id));
    info!("the data directory has no log, so this member founds a cluster");
    for Founder { id, urls, .. } in &members {
        state::Cluster::announce(*id, names.get(&id.0).unwrap_or(&config.name), urls);
    }
    // Until `callers` is dropped, this member answers other waiting founders with the list of all founders.
    let list: Vec<_> = members.iter().map(|it| MemberJson::new(it.id, &it.urls)).collect();
    let callers = Callers::answer(ports, cluster, Some(go_json(&list)))?;
    let is_alone = members.len() == 1;
    if callers::are_possible(config) {
        let wait =
            if is_alone { callers::wait_of_only_founder(config) } else { callers::SHORT_WAIT };
        callers::wait(wait).await;
    }
    // One client for all rounds logs a fault of TLS only once.
    let client = ports.peer_client();
    if is_alone {
        only_voter::check_new(id, cluster, &callers.all(), &client).await?;
        return Ok((id, cluster, members));
    }
    let others: Vec<_> = members.iter().filter(|founder| founder.id != id).collect();
    let mut reminder = Reminder::new(Duration::from_millis(config.election_timeout));
    let (mut strangers, mut is_logged) = (BTreeSet::new(), false);
    loop {
        let ask =
            others.iter().map(|it| roll_call::ask(&it.urls, &client, FOUNDER_ANSWER_TIME_MAX));
        let answers = join_all(ask).await;
        // Members that have joined later may be the only ones with data.
        let mut later = callers.all();
        later.retain(|caller| others.iter().all(|founder| founder.id != caller.id));
        let ask = later.iter().map(|it| roll_call::ask(&it.urls, &client, FOUNDER_ANSWER_TIME_MAX));
        let lists = join_all(ask).await;
        for (caller, list) in later.iter().zip(&lists) {
            // The flags do not name this caller, so the error must.
            check_not_started(id, list.iter().flat_map(|answer| &answer.members))
                .map_err(|_| ClusterError::StillRuns { id, caller: caller.to_string() })?;
        }
        let missing = count_missing(id, cluster, members.len(), &answers)?;
        let is_due = missing > 0 && reminder.is_due();
        for (Founder { id: member, .. }, answer) in others.iter().zip(&answers) {
            match answer {
                // This does not go away by itself, so the first warning does not wait.
                Ok(answer)
                    if answer.cluster != cluster
                        && (answer.is_complete() && strangers.insert(*member) || is_due) =>
                {
                    let error = answer.difference(&members, &founders::shown_token(config));
                    warn!(%member, error, "a founder belongs to another cluster");
                }
                Err(error) if is_due => {
                    warn!(%member, error, missing, "waiting for a founder that does not answer");
                }
                _ => {}
            }
        }
        if missing == 0 {
            return Ok((id, cluster, members));
        }
        if !std::mem::replace(&mut is_logged, true) {
            info!("waiting until most members of --initial-cluster answer");
        }
        sleep(FOUNDER_PAUSE).await;
    }
}

/// Returns how many more founders must answer. Fails if the member `id` has ever started.
///
/// Without this check, a majority without data would found the cluster again, and lose all keys.
fn count_missing(
    id: MemberId,
    cluster: ClusterId,
    founders: usize,
    answers: &[Result<Answer, String>],
) -> Result<usize, ClusterError> {
    check_not_started(id, answers.iter().flatten().flat_map(|answer| &answer.members))?;
    // A founder with other ids knows nothing about this member. If it counted, the member would write a log
    // that no other member accepts.
    let answers: Vec<_> = answers.iter().flatten().filter(|it| it.cluster == cluster).collect();
    // A member that lists another one as started has applied the entries of all founders.
    let lacks_this = |Answer { members, .. }: &&Answer| {
        members.iter().any(MemberJson::has_started)
            && members.iter().all(|member| member.id != id.0)
    };
    if answers.iter().any(lacks_this) {
        return Err(ClusterError::WasRemoved(id));
    }
    Ok((founders / 2).saturating_sub(answers.len()))
}

/// Fails if the member `id` is listed as started.
fn check_not_started<'a>(
    id: MemberId,
    mut listed: impl Iterator<Item = &'a MemberJson>,
) -> Result<(), ClusterError> {
    match listed.any(|member| member.id == id.0 && member.has_started()) {
        true => Err(ClusterError::HasStarted(id)),
        false => Ok(()),
    }
}

async fn join(config: &Config, client: &PeerClient) -> Result<Cluster, ClusterError> {
    let (advertised, founders) =
        (&config.initial_advertise_peer_urls, Founders::find(config).await?);
    let answer = ask_until_answered(config, &founders, client).await?;
    let (cluster, members, own) = (answer.cluster, &answer.members, founders.own);
    // As in etcd, this member also recognises itself by the addresses that --initial-cluster lists under its name.
    let all: Vec<_> = members.iter().map(MemberJson::urls).collect();
    let this = hosts::position(&all, &[advertised, &own], hosts::PATIENCE).await;
    let this = this.map_err(FoundersError::from)?.ok_or_else(|| ClusterError::NotAdded {
        advertised: shown(advertised),
        listed: answer.shown_urls(),
    })?;
    for (member, urls) in members.iter().zip(&all) {
        state::Cluster::announce(MemberId(member.id), &member.name, urls);
    }
    let id = MemberId(members[this].id);
    // The member that has answered may be behind, so all others are asked too.
    let others = members.iter().filter(|member| member.id != id.0);
    let answers = others
        .map(async |other| roll_call::ask(&other.urls(), client, FOUNDER_ANSWER_TIME_MAX).await);
    let answers = join_all(answers).await;
    check_not_started(
        id,
        members.iter().chain(answers.iter().flatten().flat_map(|it| &it.members)),
    )?;
    let founder = |member: &MemberJson| {
        let (urls, is_learner) = (member.urls(), member.is_learner);
        Founder { id: MemberId(member.id), urls, is_learner }
    };
    Ok((id, cluster, members.iter().map(founder).collect()))
}

/// Asks one listed member after the other. Warns about each one that does not answer.
///
/// A member does not answer on its peer port while a write to its log hangs. So a timeout starts another round of requests.
async fn ask_until_answered(
    config: &Config,
    Founders { own, others, names }: &Founders,
    client: &PeerClient,
) -> Result<Answer, ClusterError> {
    let end = Instant::now() + HANG_TIME_MAX;
    loop {
        let (mut errors, mut may_hang) = (Vec::new(), false);
        for (name, urls) in names.iter().zip(others).chain([(&config.name, own)]) {
            for url in urls.iter().filter(|url| !config.initial_advertise_peer_urls.contains(url)) {
                let error = match roll_call::ask_at(url, client, ANSWER_TIME_MAX).await {
                    Ok(answer) => return Ok(answer),
                    Err(error) => error,
                };
                may_hang |= error.kind() == io::ErrorKind::TimedOut;
                let (urls, error) = (url.to_string(), error.to_string());
                warn!(
                    "member-name" = name,
                    "member-urls" = urls,
                    error,
                    "a member does not answer"
                );
                errors.push(format!("{name:?} at {error}"));
            }
        }
        if errors.is_empty() {
            return Err(ClusterError::NoAnswer("it has only this one".into()));
        }
        if !may_hang || Instant::now() >= end {
            return Err(ClusterError::NoAnswer(errors.join("; ")));
        }
        sleep(FOUNDER_PAUSE).await;
    }
}
