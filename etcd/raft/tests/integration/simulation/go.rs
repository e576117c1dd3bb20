//! A member on `go.etcd.io/raft`, in the program `perf/peers/go/cmd/raft`.

use super::node::{Input, Node, Outcome, Settings, Status, Turn, ids};
use raftwire::raftpb::{ConfState, Dialect, Entry, EntryType, HardState, Message, Wire as _};
use raftwire_testkit::process::{self, Killed};
use std::cell::RefCell;
use std::io::{BufReader, Read as _, Write as _};
use std::process::{ChildStdin, ChildStdout, Stdio};
use std::rc::Rc;

/// The program, which runs all members of a group.
pub(crate) struct Program {
    _child: Killed,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
    request: Vec<u8>,
}

impl Program {
    pub(crate) fn start(path: &str) -> Rc<RefCell<Self>> {
        let mut command = process::command(path);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let (input, output) = (child.stdin.take().unwrap(), child.stdout.take().unwrap());
        let output = BufReader::new(output);
        Rc::new(RefCell::new(Self { _child: Killed(child), input, output, request: Vec::new() }))
    }
}

pub(crate) struct Go {
    program: Rc<RefCell<Program>>,
    id: u8,
    dialect: Dialect,
}

impl Go {
    pub(crate) fn new(program: &Rc<RefCell<Program>>, id: u64, settings: &Settings) -> Self {
        let (program, dialect) = (program.clone(), settings.dialect);
        let go = Self { program, id: u8::try_from(id).unwrap(), dialect };
        let mut arguments = vec![
            u64::from(settings.election_ticks),
            1,
            settings.message_bytes_max,
            settings.committed_bytes_max,
            settings.uncommitted_bytes_max,
            settings.inflight_messages_max as u64,
            settings.inflight_bytes_max,
            settings.check_quorum.into(),
            settings.pre_vote.into(),
            (!settings.forward_proposals).into(),
            settings.step_down_on_removal.into(),
            settings.is_async.into(),
            settings.lease_reads.into(),
        ];
        let is_founder = settings.voters.contains(&id) || settings.learners.contains(&id);
        for list in [&settings.voters, &settings.learners] {
            let list = if is_founder { &list[..] } else { &[] };
            arguments.push(list.len() as u64);
            arguments.extend(list);
        }
        let arguments: Vec<u8> = arguments.into_iter().flat_map(u64::to_le_bytes).collect();
        go.call(b'n', settings.election_ticks, &arguments).outcome();
        go
    }

    fn call(&self, operation: u8, timeout: u32, arguments: &[u8]) -> Answer {
        let mut program = self.program.borrow_mut();
        let Program { input, output, request, .. } = &mut *program;
        request.clear();
        let len = u32::try_from(10 + arguments.len()).unwrap();
        request.extend(len.to_le_bytes());
        request.extend([operation, self.id]);
        request.extend(u64::from(timeout).to_le_bytes());
        request.extend(arguments);
        input.write_all(request).unwrap();
        let mut len = [0; 4];
        output.read_exact(&mut len).unwrap();
        let mut answer = vec![0; u32::from_le_bytes(len) as usize];
        output.read_exact(&mut answer).unwrap();
        let text = answer.get(16..).unwrap_or_default();
        let is_broken = answer[0] == 3 && String::from_utf8_lossy(text).contains("joint");
        Answer { bytes: answer, at: 0, is_broken }
    }
}

struct Answer {
    bytes: Vec<u8>,
    at: usize,
    is_broken: bool,
}

impl Answer {
    fn number(&mut self) -> u64 {
        let number = self.bytes[self.at..self.at + 8].try_into().unwrap();
        self.at += 8;
        u64::from_le_bytes(number)
    }

    fn bytes(&mut self) -> Vec<u8> {
        let len = usize::try_from(self.number()).unwrap();
        self.at += len;
        self.bytes[self.at - len..self.at].to_vec()
    }

    fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> T) -> Vec<T> {
        (0..self.number()).map(|_| item(self)).collect()
    }

    fn outcome(&mut self) -> Outcome {
        match self.number() {
            0 => Outcome::Ok,
            1 => Outcome::Dropped,
            2 => Outcome::Refused,
            _ => panic!("Go's raft panicked: {}", String::from_utf8_lossy(&self.bytes())),
        }
    }

    fn entries(&mut self) -> Vec<Entry> {
        self.list(|answer| {
            let entry_type = EntryType(i32::try_from(answer.number()).unwrap());
            let (term, index, data) = (answer.number(), answer.number(), answer.bytes());
            let data = (!data.is_empty()).then(|| data.into());
            Entry { entry_type, term, index, data }
        })
    }

    fn messages(&mut self) -> Vec<Message> {
        self.list(|answer| Message::decode(&answer.bytes().into()).unwrap())
    }

    fn conf_states(&mut self) -> Vec<ConfState> {
        self.list(|answer| {
            let mut members = || ids(&answer.list(Self::number));
            ConfState {
                voters: members(),
                learners: members(),
                voters_outgoing: members(),
                learners_next: members(),
                auto_leave: answer.number() != 0,
            }
        })
    }

    fn status(&mut self) -> Status {
        let numbers = self.list(Self::number);
        let [term, vote, commit, applied, leader, role, transferee, first_index, writes, applies] =
            numbers.try_into().unwrap();
        let (unfinished, members) = ([writes, applies], self.list(Self::number));
        let roles = Status { term, vote, leader, role, transferee, ..Status::default() };
        Status { commit, applied, first_index, unfinished, members, ..roles }
    }
}

impl Node for Go {
    fn input(&mut self, input: &Input, timeout: u32) -> (Outcome, Status) {
        let (operation, arguments) = match input {
            Input::Tick => (b't', Vec::new()),
            Input::Step(message) => (b's', message.encode(self.dialect)),
            Input::Campaign => (b'c', Vec::new()),
            Input::Read(context) => (b'i', context.clone()),
            Input::TransferLeader(to) => (b'l', to.to_le_bytes().to_vec()),
            Input::Unreachable(peer) => (b'u', peer.to_le_bytes().to_vec()),
            Input::SnapshotSent(peer, is_sent) => {
                (b'p', [*peer, u64::from(*is_sent)].map(u64::to_le_bytes).concat())
            }
            Input::ForgetLeader => (b'f', Vec::new()),
            Input::Compact(index) => (b'k', index.to_le_bytes().to_vec()),
            Input::Restart => (b'r', Vec::new()),
        };
        let mut answer = self.call(operation, timeout, &arguments);
        (answer.outcome(), answer.status())
    }

    fn turn(&mut self, crashes: bool, timeout: u32) -> Turn {
        let mut answer = self.call(b'w', timeout, &u64::from(crashes).to_le_bytes());
        if answer.is_broken {
            return Turn { status: Status::broken(), ..Turn::default() };
        }
        answer.outcome();
        let must_sync = answer.number() != 0;
        let [term, vote, commit] = answer.list(Answer::number).try_into().unwrap();
        Turn {
            must_sync,
            hard_state: HardState { term, vote: vote.into(), commit },
            entries: answer.entries(),
            snapshot: answer.number(),
            reads: answer.list(|answer| (answer.number(), answer.bytes())),
            messages: answer.messages(),
            committed: answer.entries(),
            conf_states: answer.conf_states(),
            status: answer.status(),
        }
    }

    fn finish_write(&mut self, timeout: u32) -> (Vec<Message>, Status) {
        let mut answer = self.call(b'a', timeout, &[]);
        answer.outcome();
        (answer.messages(), answer.status())
    }

    fn finish_apply(&mut self, timeout: u32) -> (Vec<ConfState>, Status) {
        let mut answer = self.call(b'd', timeout, &[]);
        if answer.is_broken {
            return (Vec::new(), Status::broken());
        }
        answer.outcome();
        (answer.conf_states(), answer.status())
    }
}
