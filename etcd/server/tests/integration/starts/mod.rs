//! Every way in which a member can start. `docs/damage.md` sums up the table.
//!
//! | file | holds |
//! |---|---|
//! | `table.rs` | the cells of the table, and what must happen in each |
//! | `scene.rs` | makes the cluster of a cell, and watches the start |
//! | `steps.rs` | what an operator does: add, copy, restore |
//! | `cases.rs` | starts that the table does not have |
//! | `learners.rs` | starts of the only voter beside learners |
//!
//! | variable | meaning |
//! |---|---|
//! | `RAFTWIRE_STARTS` | the number of cells to walk through, or `all`. By default 4 |
//! | `RAFTWIRE_SEED` | chooses the cells, and the moment of each start |

#![cfg(target_os = "linux")]

mod cases;
mod learners;
mod scene;
mod steps;
mod table;

use raftwire_memberkit::Program::{self, Etcd, Raftwire};
use scene::Scene;
use std::sync::Mutex;
use std::{env, panic, thread};
use table::{Cell, Flags, Left, Origin, Others, Reaction};

const CELLS: usize = 4;
/// How many cells run side by side. They mostly wait.
const THREADS: usize = 4;
const ETCD: Program = Etcd("3.7");
/// In some cells it depends on a race whether etcd serves an old state. It gets this many runs to show it.
const ETCD_RUNS_MAX: usize = 8;

/// Calls `check` with the chosen cells, and a random choice for each.
fn walk(check: impl Fn(Cell, bool) + Sync) {
    let seed = env::var("RAFTWIRE_SEED").map_or(0, |seed| seed.parse().unwrap());
    let mut random = fastrand::Rng::with_seed(seed);
    let mut cells: Vec<_> = Cell::all().map(|cell| (cell, random.bool())).collect();
    random.shuffle(&mut cells);
    match env::var("RAFTWIRE_STARTS").as_deref() {
        Ok("all") => {}
        Ok(count) => cells.truncate(count.parse().unwrap()),
        Err(_) => cells.truncate(CELLS),
    }
    let (cells, failed) = (Mutex::new(cells), Mutex::new(Vec::new()));
    let next = || cells.lock().unwrap().pop();
    thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(|| {
                while let Some((cell, is_late)) = next() {
                    let run = panic::AssertUnwindSafe(|| check(cell, is_late));
                    if panic::catch_unwind(run).is_err() {
                        failed.lock().unwrap().push(cell);
                    }
                }
            });
        }
    });
    let failed = failed.into_inner().unwrap();
    assert!(failed.is_empty(), "RAFTWIRE_SEED={seed}: {failed:?}");
}

/// Starts raftwire in a cell, beside `peers`. Asserts that it does what the table says.
fn check(cell: Cell, peers: Program, is_late: bool) -> Reaction {
    let reaction = Scene::new(cell, Raftwire, peers).play(is_late);
    println!("{cell:?} beside {peers:?}: {reaction:?}");
    assert!(cell.allowed().contains(&reaction), "{cell:?}: {reaction:?}");
    reaction
}

#[test]
fn each_start_goes_as_the_table_says() {
    walk(|cell, is_late| {
        check(cell, Raftwire, is_late);
    });
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn no_start_is_worse_than_that_of_etcd() {
    walk(|cell, is_late| {
        let ours = check(cell, ETCD, is_late);
        let etcd = || {
            let reaction = Scene::new(cell, ETCD, ETCD).play(is_late);
            println!("{cell:?} with etcd: {reaction:?}");
            reaction
        };
        match ours {
            Reaction::Serves => {}
            Reaction::ServesOld => {
                assert!((0..ETCD_RUNS_MAX).any(|_| etcd() == Reaction::ServesOld), "{cell:?}");
            }
            // A start without its votes is not safe, also if it goes well this time.
            Reaction::Refuses | Reaction::Waits => {
                assert!(etcd() != Reaction::Serves || cell.forgets_votes(), "{cell:?}");
            }
        }
    });
}

/// Checks the first member of a cluster that kubeadm has made. It has led, and starts with its first flags.
fn check_first_member(peers: Program) {
    thread::scope(|scope| {
        for (left, is_late) in [(Left::Nothing, true), (Left::Nothing, false), (Left::Copy, true)] {
            let cell =
                Cell { origin: Origin::Alone, left, flags: Flags::First, others: Others::Follow };
            scope.spawn(move || assert_eq!(check(cell, peers, is_late), Reaction::Refuses));
        }
    });
}

#[test]
fn the_first_member_does_not_serve_alone_beside_its_cluster() {
    check_first_member(Raftwire);
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn the_first_member_does_not_serve_alone_beside_a_cluster_of_etcd() {
    check_first_member(ETCD);
}
