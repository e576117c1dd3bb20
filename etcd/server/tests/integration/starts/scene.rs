//! Makes the cluster of a cell, and watches how its member `a` starts again.

use super::steps::{self, found, has, join, put, site, try_has, try_put};
use super::table::{Cell, Flags, Left, Origin, Others, Reaction};
use raftwire_memberkit::{Program, Site, copy_dir, initial_cluster, lead, until};
use rustix::process::Signal;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// How long a member without a quorum is watched. That is longer than two elections take.
const ALONE_TIME: Duration = Duration::from_secs(3);
/// How long etcd is watched beside all others. It may wait for ever.
const ETCD_TIME_MAX: Duration = Duration::from_secs(15);

/// Each refusal has one of these.
const WAYS_OUT: [&str; 4] = [
    "remove the member from the cluster",
    "remove this member from the cluster",
    "estore a backup",
    "the list needs a member that runs",
];

pub(super) struct Scene {
    cell: Cell,
    a: Site,
    b: Site,
    c: Site,
    /// The founder that force has removed. No other test may get its port.
    gone: Site,
    /// The programs of `a`, and of the others.
    own: Program,
    peers: Program,
    /// Whether `a` has acknowledged a put after the loss.
    has_written: bool,
}

impl Scene {
    /// Returns a running cluster whose members all have the key `late`. The copy of `a` lacks it.
    pub(super) fn new(cell: Cell, own: Program, peers: Program) -> Self {
        let [a, b, c, gone] = ["a", "b", "c", "gone"].map(site);
        let mut scene = Self { cell, a, b, c, gone, own, peers, has_written: false };
        scene.create_a();
        if cell.left == Left::Copy {
            scene.a.end(Signal::TERM);
            copy_dir(&scene.a.data_dir(), &scene.spare_dir());
            scene.a.start(own);
        }
        put(&scene.a, "late");
        if cell.others != Others::None {
            let Self { a, b, c, .. } = &mut scene;
            if b.program().is_none() {
                join(b, peers, &[a]);
            }
            if c.program().is_none() {
                join(c, peers, &[a, b]);
            }
            lead([&*a, b, c], if cell.others == Others::Lead { b } else { a });
            assert!([c, b, a].into_iter().all(|site| has(site, "late")));
        }
        scene
    }

    fn spare_dir(&self) -> PathBuf {
        self.a.data_dir().with_extension("spare")
    }

    fn create_a(&mut self) {
        let spare = self.spare_dir();
        let Self { cell, a, b, c, gone, own, peers, .. } = self;
        match cell.origin {
            Origin::Alone | Origin::Restored => found(&mut [a]),
            Origin::Founder => {
                found(&mut [a, b, c]);
                [b, c].into_iter().for_each(|site| site.start(*peers));
            }
            Origin::Joined => {
                found(&mut [b]);
                b.start(*peers);
                put(b, "first");
                join(a, *own, &[b]);
            }
            Origin::Forced => {
                found(&mut [a, gone]);
                gone.start(*peers);
            }
        }
        if a.program().is_none() {
            a.start(*own);
        }
        put(a, "early");
        if cell.origin == Origin::Restored {
            a.end(Signal::TERM);
            steps::restore(a, &spare);
            steps::replace_dir(a, &spare);
            a.start(*own);
        } else if cell.origin == Origin::Forced {
            gone.end(Signal::KILL);
            a.end(Signal::TERM);
            a.flags.push("--force-new-cluster".into());
            a.start(*own);
            a.flags.pop();
        }
        assert!(has(a, "early"));
    }

    /// Lets `a` lose its files, and starts it. With `is_late`, running members elect a leader first.
    pub(super) fn play(mut self, is_late: bool) -> Reaction {
        self.lose();
        if is_late && matches!(self.cell.others, Others::Follow | Others::Lead) {
            put(&self.b, "later");
        }
        self.a.start(self.own);
        let is_decided_alone = self.cell.allowed() == [Reaction::ServesOld];
        let mut reaction = Reaction::Waits;
        if matches!(self.cell.others, Others::OneDown | Others::Down) {
            reaction = self.watch((!is_decided_alone).then_some(ALONE_TIME));
            let down = [&self.b, &self.c].into_iter().filter(|it| it.program().is_none());
            down.for_each(|site| site.start(self.peers));
        }
        if reaction == Reaction::Waits {
            reaction = self.watch(match self.own {
                _ if self.cell.allowed() == [Reaction::Waits] => Some(ALONE_TIME),
                Program::Raftwire => None,
                Program::Etcd(_) => Some(ETCD_TIME_MAX),
            });
        }
        if self.own == Program::Raftwire {
            self.check_advice(reaction);
        }
        if self.cell.others != Others::None && reaction != Reaction::ServesOld {
            assert!(has(&self.b, "late"));
            if self.has_written && !has(&self.b, "new") {
                return Reaction::ServesOld;
            }
        }
        reaction
    }

    fn lose(&mut self) {
        let spare = self.spare_dir();
        let Self { cell, a, b, c, .. } = self;
        // After a kill, the database may be empty.
        a.end(if cell.left == Left::Database { Signal::TERM } else { Signal::KILL });
        if matches!(cell.others, Others::OneDown | Others::Down) {
            c.end(Signal::KILL);
        }
        if cell.others == Others::Down {
            b.end(Signal::KILL);
        }
        match cell.left {
            Left::All => {}
            Left::Nothing => fs::remove_dir_all(a.data_dir()).unwrap(),
            Left::Copy => steps::replace_dir(a, &spare),
            Left::Log => fs::remove_file(a.data_dir().join("member/snap/db")).unwrap(),
            Left::Database => fs::remove_dir_all(a.data_dir().join("member/wal")).unwrap(),
        }
        if cell.flags == Flags::Corrected {
            let count = if cell.others == Others::None { 1 } else { 3 };
            let all = initial_cluster([&*a, b, c].into_iter().take(count));
            a.flags.extend([all, "--initial-cluster-state=existing".into()]);
        }
    }

    /// Writes and reads at `a` until it answers or ends. Without a `time`, it must do one of these.
    #[expect(clippy::disallowed_methods, reason = "the members run in real time")]
    fn watch(&mut self, time: Option<Duration>) -> Reaction {
        let begin = Instant::now();
        until("the member serves or ends", || {
            if self.a.exit_status().is_some() {
                return Some(Reaction::Refuses);
            }
            self.has_written = self.has_written || try_put(&self.a, "new");
            match try_has(&self.a, "late") {
                Some(false) => Some(Reaction::ServesOld),
                Some(true) if self.has_written => Some(Reaction::Serves),
                _ => time.filter(|time| begin.elapsed() > *time).map(|_| Reaction::Waits),
            }
        })
    }

    fn check_advice(&self, reaction: Reaction) {
        let words = match reaction {
            Reaction::Refuses => steps::last_words(&self.a),
            // The others are back, and can reach it.
            Reaction::ServesOld if self.cell.others != Others::None => steps::ending(&self.a),
            Reaction::Waits => return assert!(self.a.log().contains("waiting for a founder")),
            Reaction::Serves | Reaction::ServesOld => return,
        };
        assert!(WAYS_OUT.iter().any(|way| words.contains(way)), "{:?}: {words}", self.cell);
    }
}
