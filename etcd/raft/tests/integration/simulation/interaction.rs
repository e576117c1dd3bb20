//! Runs the scripts in `testdata` of `go.etcd.io/raft`, with its text for states and messages.
//!
//! The lines of raft's log are not compared.

use super::node::{Input, Outcome, Status, Turn, ids};
use super::ours::Ours;
use raftwire::MemberId;
use raftwire::raftpb::{
    ConfChange, ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, ConfState,
    Dialect, Entry, EntryType, HardState, Message, MessageType, Snapshot, SnapshotMetadata,
    Wire as _,
};
use raftwire_raft::{Config, Progress};
use raftwire_testkit::raft_script::{Command, commands, scripts};
use std::fmt::Write as _;

const ROLES: [&str; 4] = ["StateFollower", "StateCandidate", "StateLeader", "StatePreCandidate"];

#[test]
#[ignore = "needs the folder RAFT_MODULE"]
fn follows_the_scripts_of_gos_raft() {
    for path in scripts("testdata") {
        println!("{}", path.display());
        let mut group = Group::default();
        for command in commands(&path) {
            let output = group.run(&command);
            let is_log = |line: &&str| {
                let level = line.trim_start().split(' ').next().unwrap_or_default();
                ["DEBUG", "INFO", "WARN", "ERROR"].contains(&level)
            };
            let expected: Vec<_> = command.expected.lines().filter(|line| !is_log(line)).collect();
            let expected = expected.join("\n");
            if !group.is_quiet && expected != "ok" {
                assert_eq!(output.trim_end(), expected, "{}", command.at);
            }
        }
    }
}

#[derive(Default)]
struct Group {
    members: Vec<Member>,
    network: Vec<Sent>,
    is_quiet: bool,
}

struct Member {
    node: Ours,
    /// How many messages may be on their way to a follower.
    window: usize,
    /// The leader and the role in the last turn.
    soft_state: (u64, u64),
    appends: Vec<Append>,
    applies: Vec<Vec<Entry>>,
}

/// A write that is on its way.
struct Append {
    text: String,
    answers: Vec<Sent>,
}

#[derive(Clone)]
struct Sent {
    to: u64,
    kind: MessageType,
    text: String,
    action: Action,
}

#[derive(Clone)]
enum Action {
    Step(Message),
    /// Finishes a write, if an answer before has not.
    FinishWrite,
    FinishApply,
    None,
}

impl Group {
    fn run(&mut self, command: &Command) -> String {
        let mut out = String::new();
        let plain = command.arguments.iter().filter(|(_, values)| values.is_empty());
        let members: Vec<usize> = plain.filter_map(|(key, _)| key.parse().ok()).collect();
        let several = members.len() > 1;
        match &command.name[..] {
            "log-level" => self.is_quiet = command.arguments[0].0 == "none",
            "add-nodes" => (0..members[0]).for_each(|_| self.add(command)),
            "campaign" => self.input(members[0], &Input::Campaign, &mut out),
            "compact" => {
                self.input(members[0], &Input::Compact(members[1] as u64), &mut out);
                self.log(members[0], &mut out);
            }
            "deliver-msgs" => {
                let kind = command.values("type").first();
                let kind = kind.map(|name| MessageType::from_name(name).unwrap());
                let mut count = 0;
                for (key, values) in &command.arguments {
                    match &key[..] {
                        "drop" => {
                            for id in values {
                                count += self.deliver(id.parse().unwrap(), kind, true, &mut out);
                            }
                        }
                        "type" => {}
                        id => count += self.deliver(id.parse().unwrap(), kind, false, &mut out),
                    }
                }
                if count == 0 {
                    out += "no messages\n";
                }
            }
            "process-ready" => {
                for id in members {
                    let title = several.then(|| format!("> {id} handling Ready"));
                    block(&mut out, title, |out| self.turn(id, out));
                }
            }
            "process-append-thread" => {
                for id in members {
                    let title = several.then(|| format!("> {id} processing append thread"));
                    block(&mut out, title, |out| self.append(id, out));
                }
            }
            "process-apply-thread" => {
                for id in members {
                    let title = several.then(|| format!("> {id} processing apply thread"));
                    block(&mut out, title, |out| self.apply(id, out));
                }
            }
            "raft-log" => self.log(members[0], &mut out),
            "raft-state" => self.state(&mut out),
            "set-randomized-election-timeout" => {
                let ticks = u32::try_from(numbers(command, "timeout")[0]).unwrap();
                self.members[members[0] - 1].node.raft.set_election_timeout(ticks);
            }
            "stabilize" => self.stabilize(&members, &mut out),
            "status" => self.status(members[0], &mut out),
            "tick-election" => {
                (0..3).for_each(|_| self.input(members[0], &Input::Tick, &mut out));
            }
            "tick-heartbeat" => self.input(members[0], &Input::Tick, &mut out),
            "transfer-leadership" => {
                let (from, to) = (numbers(command, "from")[0], numbers(command, "to")[0]);
                let from = usize::try_from(from).unwrap();
                self.input(from, &Input::TransferLeader(to), &mut out);
            }
            "forget-leader" => self.input(members[0], &Input::ForgetLeader, &mut out),
            "send-snapshot" => {
                let from = &self.members[members[0] - 1].node;
                let message = Message {
                    message_type: MessageType::SNAP,
                    term: from.raft.term(),
                    from: from.raft.id(),
                    to: MemberId(members[1] as u64),
                    snapshot: Some(Box::new(from.stored.newest())),
                    ..Message::default()
                };
                out += &describe(&message);
                self.network.push(sent(message));
            }
            "propose" => {
                let data = command.arguments[1].0.clone();
                let entry = Entry { data: Some(data.into()), ..Entry::default() };
                self.propose(members[0], entry, &mut out);
            }
            "propose-conf-change" => self.propose(members[0], conf_change(command), &mut out),
            "report-unreachable" => {
                self.input(members[0], &Input::Unreachable(members[1] as u64), &mut out);
            }
            other => panic!("unknown command {other}"),
        }
        out
    }

    fn add(&mut self, command: &Command) {
        let id = self.members.len() as u64 + 1;
        let has =
            |key: &str, value: &str| command.values(key).first().is_some_and(|it| it == value);
        let number = |key: &str, default| numbers(command, key).first().copied().unwrap_or(default);
        let config = Config {
            dialect: Dialect::V3_7,
            election_ticks: 3,
            message_bytes_max: u64::MAX,
            committed_bytes_max: number("max-committed-size-per-ready", u64::MAX),
            inflight_messages_max: usize::try_from(number("inflight", 1 << 31)).unwrap(),
            check_quorum: has("checkquorum", "true"),
            pre_vote: has("prevote", "true"),
            lease_reads: has("read-only", "lease-based"),
            check_conf_changes: !has("disable-conf-change-validation", "true"),
            step_down_on_removal: has("step-down-on-removal", "true"),
            ..Config::new(MemberId(id))
        };
        let conf_state = ConfState {
            voters: ids(&numbers(command, "voters")),
            learners: ids(&numbers(command, "learners")),
            ..ConfState::default()
        };
        let index = number("index", 0);
        let snapshot = SnapshotMetadata { conf_state, index, term: index.min(1) };
        let window = config.inflight_messages_max;
        let node = Ours::start(config, snapshot, has("async-storage-writes", "true"));
        let (appends, applies) = (Vec::new(), Vec::new());
        self.members.push(Member { node, window, soft_state: (0, 0), appends, applies });
    }

    fn input(&mut self, id: usize, input: &Input, out: &mut String) {
        match self.members[id - 1].node.act(input) {
            Outcome::Ok => {}
            Outcome::Dropped => *out += "raft proposal dropped\n",
            Outcome::Refused => *out += "raft: cannot step as peer not found\n",
        }
    }

    fn propose(&mut self, id: usize, entry: Entry, out: &mut String) {
        let from = MemberId(id as u64);
        let (message_type, entries) = (MessageType::PROP, vec![entry].into());
        let message = Message { message_type, from, entries, ..Message::default() };
        self.input(id, &Input::Step(message), out);
    }

    fn deliver(
        &mut self,
        id: u64,
        kind: Option<MessageType>,
        is_lost: bool,
        out: &mut String,
    ) -> usize {
        // Answers of a member to itself are never lost.
        let is_wanted = |sent: &mut Sent| {
            let is_own = !matches!(&sent.action, Action::Step(message) if message.from.0 != id);
            sent.to == id && !(is_lost && is_own) && kind.is_none_or(|kind| kind == sent.kind)
        };
        let wanted: Vec<_> = self.network.extract_if(.., is_wanted).collect();
        let at = usize::try_from(id).unwrap();
        for sent in &wanted {
            *out += if is_lost { "dropped: " } else { "" };
            *out += &sent.text;
            match &sent.action {
                _ if is_lost => {}
                Action::Step(message) => self.input(at, &Input::Step(message.clone()), out),
                Action::FinishWrite => _ = self.members[at - 1].node.finish_oldest_write(),
                Action::FinishApply => _ = self.members[at - 1].node.apply_oldest(),
                Action::None => {}
            }
        }
        wanted.len()
    }

    fn has_turn(&mut self, id: usize) -> bool {
        let Member { node, soft_state, .. } = &mut self.members[id - 1];
        let Status { leader, role, .. } = node.status();
        node.has_turn() || *soft_state != (leader, role)
    }

    fn turn(&mut self, id: usize, out: &mut String) {
        let Member { node, soft_state, appends, applies, .. } = &mut self.members[id - 1];
        let Status { leader, role, .. } = node.status();
        let (own, begun) = (id as u64, node.writes.len());
        let received = node.raft.received_snapshot().cloned();
        let has_unwritten = node.raft.log().persisted() < node.raft.log().last().index;
        let last = node.raft.log().last();
        let term = node.raft.term();
        let mut turn = node.take_turn(false);
        let mut text = String::new();
        if *soft_state != (leader, role) {
            let role = ROLES[usize::try_from(role).unwrap()];
            writeln!(text, "Lead:{leader} State:{role}").unwrap();
        }
        *soft_state = (leader, role);
        if turn.hard_state != HardState::default() {
            writeln!(text, "HardState {}", hard_state(&turn.hard_state)).unwrap();
        }
        if !turn.entries.is_empty() {
            writeln!(text, "Entries:\n{}", entries(&turn.entries)).unwrap();
        }
        let snapshot = received.filter(|_| turn.snapshot > 0);
        if let Some(snapshot) = &snapshot {
            writeln!(text, "Snapshot {}", describe_snapshot(snapshot)).unwrap();
        }
        if !turn.committed.is_empty() {
            writeln!(text, "CommittedEntries:\n{}", entries(&turn.committed)).unwrap();
        }
        let mut messages: String = turn.messages.iter().map(describe).collect();
        if node.is_async {
            if node.writes.len() > begun {
                let append = append_text(&turn, snapshot.as_ref(), own);
                let answers = node.writes.back().map(|write| write.answers.clone());
                let mut answers: Vec<_> = answers.unwrap().into_iter().map(sent).collect();
                if has_unwritten || snapshot.is_some() {
                    let (log_term, index) =
                        if has_unwritten { (last.term, last.index) } else { (0, 0) };
                    let snapshot = snapshot_text(snapshot.as_ref());
                    let text = format!(
                        "AppendThread->{own} MsgStorageAppendResp Term:{term} \
                         Log:{log_term}/{index}{snapshot}\n"
                    );
                    let kind = MessageType::STORAGE_APPEND_RESP;
                    answers.push(Sent { to: own, kind, text, action: Action::None });
                }
                // The first answer to the member itself finishes the write.
                let own_answers = answers.iter_mut().filter(|answer| answer.to == own);
                for (at, answer) in own_answers.enumerate() {
                    answer.action = if at == 0 { Action::FinishWrite } else { Action::None };
                }
                messages += &with_answers(&append, &answers);
                appends.push(Append { text: append, answers });
            }
            if !turn.committed.is_empty() {
                let (apply, answer) = apply_texts(own, &turn.committed);
                messages += &format!("{apply} Responses:[\n  {answer}\n]\n");
                applies.push(turn.committed.clone());
            }
        }
        if !messages.is_empty() {
            writeln!(text, "Messages:\n{messages}").unwrap();
        }
        let text = text.replace("\n\n", "\n");
        if text.is_empty() {
            *out += "<empty Ready>";
        } else {
            // Go's raft does not say that a snapshot must be synced.
            let must_sync = turn.must_sync && (snapshot.is_none() || !turn.entries.is_empty());
            write!(out, "Ready MustSync={must_sync}:\n{text}").unwrap();
        }
        self.network.extend(turn.messages.drain(..).map(sent));
    }

    fn append(&mut self, id: usize, out: &mut String) {
        let member = &mut self.members[id - 1];
        if member.appends.is_empty() {
            *out += "no append work to perform";
            return;
        }
        let Append { text, answers } = member.appends.remove(0);
        let responses: String = answers.iter().map(|answer| &answer.text[..]).collect();
        write!(out, "Processing:\n{text}\nResponses:\n{responses}").unwrap();
        if answers.iter().all(|answer| !matches!(answer.action, Action::FinishWrite)) {
            member.node.finish_oldest_write();
        } else {
            member.node.store_oldest_write();
        }
        self.network.extend(answers);
    }

    fn apply(&mut self, id: usize, out: &mut String) {
        let member = &mut self.members[id - 1];
        if member.applies.is_empty() {
            *out += "no apply work to perform";
            return;
        }
        let committed = member.applies.remove(0);
        let (text, answer) = apply_texts(id as u64, &committed);
        write!(out, "Processing:\n{text}\nResponses:\n{answer}\n").unwrap();
        let kind = MessageType::STORAGE_APPLY_RESP;
        let text = answer + "\n";
        self.network.push(Sent { to: id as u64, kind, text, action: Action::FinishApply });
    }

    fn stabilize(&mut self, chosen: &[usize], out: &mut String) {
        let all: Vec<_> = (1..=self.members.len()).collect();
        let chosen = if chosen.is_empty() { &all } else { chosen };
        loop {
            let mut is_done = true;
            for &id in chosen {
                if self.has_turn(id) {
                    let title = Some(format!("> {id} handling Ready"));
                    block(out, title, |out| self.turn(id, out));
                    is_done = false;
                }
            }
            for &id in chosen {
                if self.network.iter().any(|sent| sent.to == id as u64) {
                    let title = Some(format!("> {id} receiving messages"));
                    block(out, title, |out| _ = self.deliver(id as u64, None, false, out));
                    is_done = false;
                }
            }
            for &id in chosen {
                let mut title = Some(format!("> {id} processing append thread"));
                while !self.members[id - 1].appends.is_empty() {
                    out.extend(title.take().map(|title| title + "\n"));
                    block(out, Some(String::new()), |out| self.append(id, out));
                    is_done = false;
                }
            }
            for &id in chosen {
                let mut title = Some(format!("> {id} processing apply thread"));
                while !self.members[id - 1].applies.is_empty() {
                    out.extend(title.take().map(|title| title + "\n"));
                    block(out, Some(String::new()), |out| self.apply(id, out));
                    is_done = false;
                }
            }
            if is_done {
                return;
            }
        }
    }

    fn log(&self, id: usize, out: &mut String) {
        let stored = &self.members[id - 1].node.stored;
        let (first, stored) = (stored.compacted.index + 1, &stored.entries[..]);
        if stored.is_empty() {
            write!(out, "log is empty: first index={first}, last index={}", first - 1).unwrap();
        } else {
            *out += &entries(stored);
        }
    }

    fn state(&self, out: &mut String) {
        for Member { node, .. } in &self.members {
            let Status { term, leader, role, .. } = node.status();
            let role = ROLES[usize::try_from(role).unwrap()];
            let (id, conf) = (node.raft.id(), node.raft.conf_state());
            let is_voter = conf.voters.contains(&id) || conf.voters_outgoing.contains(&id);
            let vote = if is_voter { "(Voter)" } else { "(Non-Voter)" };
            writeln!(out, "{id}: {role} {vote} Term:{term} Lead:{leader}").unwrap();
        }
    }

    fn status(&self, id: usize, out: &mut String) {
        let Member { node, window, .. } = &self.members[id - 1];
        for member in node.raft.members() {
            writeln!(out, "{}: {}", member.id, describe_progress(member, *window)).unwrap();
        }
    }
}

fn numbers(command: &Command, key: &str) -> Vec<u64> {
    command.values(key).iter().map(|value| value.parse().unwrap()).collect()
}

/// Runs `act`, and indents its output if there is a title.
fn block(out: &mut String, title: Option<String>, act: impl FnOnce(&mut String)) {
    let Some(title) = title else { return act(out) };
    let mut inner = String::new();
    act(&mut inner);
    if !title.is_empty() {
        writeln!(out, "{title}").unwrap();
    }
    for line in inner.lines() {
        writeln!(out, "  {line}").unwrap();
    }
}

fn sent(message: Message) -> Sent {
    let (to, kind, text) = (message.to.0, message.message_type, describe(&message));
    Sent { to, kind, text, action: Action::Step(message) }
}

fn hard_state(state: &HardState) -> String {
    let HardState { term, vote, commit } = state;
    let vote = if vote.0 == 0 { String::new() } else { format!(" Vote:{vote}") };
    format!("Term:{term}{vote} Commit:{commit}")
}

fn describe(message: &Message) -> String {
    let Message { from, to, message_type, term, log_term, index, .. } = message;
    let mut text = format!("{from}->{to} {message_type} Term:{term} Log:{log_term}/{index}");
    if message.reject {
        write!(text, " Rejected (Hint: {})", message.reject_hint).unwrap();
    }
    if message.commit != 0 {
        write!(text, " Commit:{}", message.commit).unwrap();
    }
    text + &entry_list(&message.entries) + &snapshot_text(message.snapshot.as_deref()) + "\n"
}

fn append_text(turn: &Turn, snapshot: Option<&Snapshot>, own: u64) -> String {
    let HardState { term, vote, commit } = turn.hard_state;
    let mut text = format!("{own}->AppendThread MsgStorageAppend Term:{term} Log:0/0");
    if commit != 0 {
        write!(text, " Commit:{commit}").unwrap();
    }
    if vote.0 != 0 {
        write!(text, " Vote:{vote}").unwrap();
    }
    text + &entry_list(&turn.entries) + &snapshot_text(snapshot)
}

fn with_answers(text: &str, answers: &[Sent]) -> String {
    if answers.is_empty() {
        return format!("{text}\n");
    }
    let answers: String = answers.iter().map(|answer| format!("  {}", answer.text)).collect();
    format!("{text} Responses:[\n{answers}]\n")
}

fn apply_texts(own: u64, committed: &[Entry]) -> (String, String) {
    let entries = entry_list(committed);
    let apply = format!("{own}->ApplyThread MsgStorageApply Term:0 Log:0/0{entries}");
    let answer = format!("ApplyThread->{own} MsgStorageApplyResp Term:0 Log:0/0{entries}");
    (apply, answer)
}

fn entry_list(list: &[Entry]) -> String {
    match list {
        [] => String::new(),
        [entry] => format!(" Entries:[{}]", describe_entry(entry)),
        _ => {
            let lines: String =
                list.iter().map(|it| format!("\n  {}", describe_entry(it))).collect();
            format!(" Entries:[{lines}\n]")
        }
    }
}

fn entries(list: &[Entry]) -> String {
    list.iter().map(|entry| describe_entry(entry) + "\n").collect()
}

fn describe_entry(entry: &Entry) -> String {
    let data = entry.data.clone().unwrap_or_default();
    let text = match entry.entry_type {
        EntryType::CONF_CHANGE => {
            let ConfChange { change_type, node_id, .. } = ConfChange::decode(&data).unwrap();
            describe_changes(&[ConfChangeSingle { change_type, node_id }])
        }
        EntryType::CONF_CHANGE_V2 => {
            describe_changes(&ConfChangeV2::decode(&data).unwrap().changes)
        }
        _ => format!("{:?}", str::from_utf8(&data).unwrap()),
    };
    let space = if text.is_empty() { "" } else { " " };
    format!("{}/{} {}{space}{text}", entry.term, entry.index, entry.entry_type)
}

const CHANGES: [(char, ConfChangeType); 4] = [
    ('v', ConfChangeType::ADD_NODE),
    ('r', ConfChangeType::REMOVE_NODE),
    ('u', ConfChangeType::UPDATE_NODE),
    ('l', ConfChangeType::ADD_LEARNER_NODE),
];

fn describe_changes(changes: &[ConfChangeSingle]) -> String {
    let letter = |kind| CHANGES.iter().find(|(_, it)| *it == kind).unwrap().0;
    let text =
        |change: &ConfChangeSingle| format!("{}{}", letter(change.change_type), change.node_id);
    changes.iter().map(text).collect::<Vec<_>>().join(" ")
}

fn conf_change(command: &Command) -> Entry {
    let changes = command.input.split_whitespace().map(|word| {
        let (letter, id) = word.split_at(1);
        let change_type = CHANGES.iter().find(|(it, _)| letter.starts_with(*it)).unwrap().1;
        ConfChangeSingle { change_type, node_id: id.parse().unwrap() }
    });
    let changes: Vec<_> = changes.collect();
    let (entry_type, data) = if command.values("v1").first().is_some_and(|it| it == "true") {
        let ConfChangeSingle { change_type, node_id } = changes[0];
        let change = ConfChange { change_type, node_id, ..ConfChange::default() };
        (EntryType::CONF_CHANGE, change.encode(Dialect::V3_6))
    } else {
        let transition = match command.values("transition").first().map(|name| &name[..]) {
            Some("implicit") => ConfChangeTransition::JOINT_IMPLICIT,
            Some("explicit") => ConfChangeTransition::JOINT_EXPLICIT,
            _ => ConfChangeTransition::AUTO,
        };
        let change = ConfChangeV2 { transition, changes, context: None };
        (EntryType::CONF_CHANGE_V2, change.encode(Dialect::V3_6))
    };
    Entry { entry_type, data: Some(data.into()), ..Entry::default() }
}

fn snapshot_text(snapshot: Option<&Snapshot>) -> String {
    let text = |snapshot| format!("\n  Snapshot: {}", describe_snapshot(snapshot));
    snapshot.map(text).unwrap_or_default()
}

fn describe_snapshot(snapshot: &Snapshot) -> String {
    let SnapshotMetadata { conf_state, index, term } = &snapshot.metadata;
    let list = |ids: &[MemberId]| {
        let ids: Vec<_> = ids.iter().map(ToString::to_string).collect();
        format!("[{}]", ids.join(" "))
    };
    format!(
        "Index:{index} Term:{term} ConfState:Voters:{} VotersOutgoing:{} Learners:{} \
         LearnersNext:{} AutoLeave:{}",
        list(&conf_state.voters),
        list(&conf_state.voters_outgoing),
        list(&conf_state.learners),
        list(&conf_state.learners_next),
        conf_state.auto_leave,
    )
}

/// Returns the text of Go's raft for what a leader knows of a member.
pub(crate) fn describe_progress(member: &Progress, window: usize) -> String {
    let Progress { state, matched, next, .. } = member;
    let mut text = format!("State{state:?} match={matched} next={next}");
    text += if member.is_learner { " learner" } else { "" };
    text += if member.is_paused() { " paused" } else { "" };
    if member.pending_snapshot > 0 {
        write!(text, " pendingSnap={}", member.pending_snapshot).unwrap();
    }
    text += if member.is_active { "" } else { " inactive" };
    match member.inflight_messages() {
        0 => {}
        count if count == window => write!(text, " inflight={count}[full]").unwrap(),
        count => write!(text, " inflight={count}").unwrap(),
    }
    text
}
