//! The standard library and tokio really reach the scheduler. A new release of either might call other functions.

use super::ms;
use super::scheduler::{Interruptions, Process, now, sleep};
use crate::runner::{Case, Runner};
use std::collections::{BTreeSet, HashSet};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, mpsc};
use std::thread;
use std::time::Instant;

#[test]
fn a_process_has_its_own_clock_and_stands_still_when_it_is_paused_or_killed() {
    static TICKS: AtomicU64 = AtomicU64::new(0);
    let runner = Runner::new(|_| {
        let process = Process::start(1, 2.0, || {
            let begin = Instant::now();
            thread::park_timeout(ms(7_200_000));
            assert_eq!((begin.elapsed().as_secs(), now().as_secs()), (7200, 3600));
            tokio::runtime::Runtime::new().unwrap().block_on(async {
                loop {
                    tokio::time::sleep(ms(2000)).await;
                    tokio::task::spawn_blocking(|| TICKS.fetch_add(1, Relaxed)).await.unwrap();
                }
            });
        });
        let ticks_after = |span| (sleep(ms(span)), TICKS.load(Relaxed)).1;
        assert_eq!(ticks_after(3_610_500), 10);
        process.pause(ms(5000));
        assert_eq!([ticks_after(4900), ticks_after(200)], [10, 11]);
        process.kill();
        assert_eq!(ticks_after(100_000), 11);
    });
    assert_eq!(runner.run(Case::of(1), 0).failure, None);
}

#[test]
fn the_seed_decides_random_numbers_and_a_race_between_two_locks() {
    let runner = Runner::new(|_| {
        let (sender, receiver) = mpsc::channel();
        let process = Process::start(1, 1.0, move || {
            let sum = Mutex::new(0);
            let add = || {
                let read = *sum.lock().unwrap();
                let read = std::hint::black_box(Box::new(read));
                *sum.lock().unwrap() = *read + 1;
            };
            thread::scope(|scope| [(); 3].map(|()| scope.spawn(add)).map(|it| it.join().unwrap()));
            sender.send(sum.into_inner().unwrap()).unwrap();
        });
        process.set_interruptions(Interruptions { steps_max: 10, time_max: ms(1) });
        println!(
            "{:?} {:?} {}",
            (0..20).collect::<HashSet<_>>(),
            getrandom::u64(),
            fastrand::u64(..)
        );
        assert_eq!(receiver.recv(), Ok(3), "an update is lost");
    });
    let mut is_lost = BTreeSet::new();
    for case in (0..200).map(Case::of) {
        let outcome = runner.run(case, 0);
        assert_eq!(outcome.first_difference(&runner.run(case, 1)), None);
        is_lost.insert(outcome.failure.map(|text| text.contains("an update is lost")));
    }
    assert_eq!(is_lost, [None, Some(true)].into());
}

#[test]
fn the_ids_of_real_threads_change_no_address() {
    let runner = Runner::new(|case| {
        for number in 0..300 {
            // The C library reuses the stack of an ended thread, and with it the id, only if the size fits.
            let bytes = 1 << (17 + number * case.skipped % 5);
            let life = ms(fastrand::u64(..100));
            thread::Builder::new().stack_size(bytes).spawn(move || sleep(life)).unwrap();
            sleep(ms(1));
            println!("{:?}", [64, 128, 256].map(|bytes| vec![0_u8; bytes].leak().as_ptr()));
        }
    });
    let [first, second] = [0, 1].map(|skipped| runner.run(Case { seed: 1, skipped }, 0));
    assert_eq!((&first.failure, first.first_difference(&second)), (&None, None));
}
