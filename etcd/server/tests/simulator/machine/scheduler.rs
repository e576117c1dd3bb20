//! Runs real threads, one at a time, in an order that follows from the seed.
//!
//! A thread runs until it waits or is interrupted. It then picks the thread that is due first, moves the time there, and
//! opens that thread's gate. A killed process is a set of threads whose gates never open again.

use super::clock::Clock;
use super::heap::{self, OWNER, PEAKS};
use fastrand::Rng;
use std::cell::Cell;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Condvar, Mutex};
use std::time::Duration;

/// The usual maximum delay before a ready thread runs, in nanoseconds.
const LATENESS_MAX: u64 = 40_000;
/// What reading a clock costs. Without it, a loop that waits for the clock would never end.
const CLOCK_COST: Duration = Duration::from_nanos(50);

static SCHEDULER: Mutex<Option<Scheduler>> = Mutex::new(None);

thread_local! {
    /// `None` outside of a simulation, and while the thread is in the scheduler. Its system calls are then real.
    static CURRENT: Cell<Option<&'static Thread>> = const { Cell::new(None) };
    /// After how many [steps](step) this thread is interrupted. 0 means never.
    static STEPS_LEFT: Cell<u32> = const { Cell::new(0) };
    /// Whether this thread applies a member's slow requests.
    static APPLIES: Cell<bool> = const { Cell::new(false) };
    /// The process of the next thread that this one starts, if that is not its own.
    static NEXT_PROCESS: Cell<Option<Process>> = const { Cell::new(None) };
}

/// What a thread can wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    /// The thread waits only for its timeout.
    Nothing,
    /// The end of an interruption. The thread may hold any lock meanwhile.
    Processor,
    Futex(usize),
    Epoll(i32),
    /// The end of any other thread.
    Exit,
    Packet,
}

/// How often and for how long the threads of a process lose their processor.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Interruptions {
    /// The most [steps](step) between two of them. 0 turns them off.
    pub(crate) steps_max: u32,
    pub(crate) time_max: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Process(usize);

struct ProcessState {
    host: u8,
    clock: Clock,
    interruptions: Interruptions,
    applies_slowly: bool,
    paused_until: Duration,
    is_killed: bool,
}

impl ProcessState {
    /// Returns the interruptions of the current thread.
    fn interruptions(&self) -> Interruptions {
        match self.applies_slowly && APPLIES.get() && !self.is_killed {
            true => Interruptions { steps_max: 2, time_max: Duration::from_millis(100) },
            false => self.interruptions,
        }
    }
}

pub(super) struct Thread {
    process: Process,
    /// Set when the thread may run. True if the awaited event happened, and false after a timeout.
    gate: Mutex<Option<bool>>,
    opened: Condvar,
}

struct Waiter {
    thread: &'static Thread,
    event: Event,
    due: Duration,
    lateness: Duration,
    is_woken: bool,
}

struct Scheduler {
    now: Duration,
    random: Rng,
    processes: Vec<ProcessState>,
    /// All threads but the one that runs.
    waiters: Vec<Waiter>,
    fingerprint: DefaultHasher,
}

impl Scheduler {
    fn add_process(&mut self, host: u8, rate: f64) -> Process {
        self.processes.push(ProcessState {
            host,
            clock: Clock { rate, error: 0 },
            interruptions: Interruptions::default(),
            applies_slowly: false,
            paused_until: Duration::ZERO,
            is_killed: false,
        });
        Process(self.processes.len() - 1)
    }

    fn add_waiter(&mut self, thread: &'static Thread, event: Event, limit: Duration) {
        if !self.processes[thread.process.0].is_killed {
            // Sometimes delay the wake-up much longer, as a busy machine does.
            let factor =
                if matches!(event, Event::Futex(_)) && self.random.u8(..4) == 0 { 100 } else { 1 };
            let lateness = Duration::from_nanos(self.random.u64(1..factor * LATENESS_MAX));
            let due = self.now.saturating_add(limit);
            self.waiters.push(Waiter { thread, event, due, lateness, is_woken: false });
        }
    }

    fn wake(&mut self, count: usize, is_meant: impl Fn(&Waiter) -> bool) -> usize {
        let mut woken = 0;
        for waiter in self.waiters.iter_mut().filter(|it| !it.is_woken && is_meant(it)).take(count)
        {
            (waiter.is_woken, waiter.due) = (true, waiter.due.min(self.now));
            woken += 1;
        }
        woken
    }

    /// Takes the thread that is due first, and moves the time there.
    fn take_next(&mut self) -> Waiter {
        let start = |it: &Waiter| {
            it.due.max(self.processes[it.thread.process.0].paused_until).saturating_add(it.lateness)
        };
        let first = self.waiters.iter().map(start).zip(0..).min();
        let (start, position) =
            first.filter(|it| it.0 < Duration::MAX).expect("all threads wait for ever");
        self.now = self.now.max(start);
        (self.now, position).hash(&mut self.fingerprint);
        self.waiters.remove(position)
    }
}

impl Waiter {
    fn resume(self) {
        *self.thread.gate.lock().unwrap() = Some(self.is_woken);
        self.thread.opened.notify_one();
    }
}

impl Thread {
    fn new(process: Process) -> &'static Self {
        Box::leak(Box::new(Self { process, gate: Mutex::default(), opened: Condvar::new() }))
    }

    /// Announces a thread that the current one is about to start.
    pub(super) fn announce() -> &'static Self {
        with(|scheduler, current| {
            let thread = Self::new(NEXT_PROCESS.take().unwrap_or(current.process));
            scheduler.add_waiter(thread, Event::Nothing, Duration::ZERO);
            thread
        })
    }

    /// Blocks until it is this thread's turn. Returns whether its event has happened.
    pub(super) fn await_turn(&'static self) -> bool {
        let gate = self.gate.lock().unwrap();
        let is_woken =
            self.opened.wait_while(gate, |it| it.is_none()).unwrap().take() == Some(true);
        CURRENT.set(Some(self));
        OWNER.set(self.process.0.try_into().unwrap());
        STEPS_LEFT.set(with(|scheduler, _| {
            let steps_max = scheduler.processes[self.process.0].interruptions().steps_max;
            scheduler.random.u32(steps_max.min(1)..=steps_max)
        }));
        is_woken
    }
}

impl Process {
    /// Runs `main` in a new process on a host whose clock has this `rate`.
    pub(crate) fn start(host: u8, rate: f64, main: impl FnOnce() + Send + 'static) -> Self {
        let process = with(|scheduler, _| scheduler.add_process(host, rate));
        NEXT_PROCESS.set(Some(process));
        std::thread::spawn(main);
        process
    }

    pub(crate) fn current() -> Self {
        with(|_, current| current.process)
    }

    fn state<T>(self, work: impl FnOnce(&mut ProcessState) -> T) -> T {
        with(|scheduler, _| work(&mut scheduler.processes[self.0]))
    }

    pub(crate) fn host(self) -> u8 {
        self.state(|it| it.host)
    }

    /// Returns the most bytes that the process has had on the heap at one time.
    pub(crate) fn peak_bytes(self) -> usize {
        PEAKS[self.0].load(Relaxed)
    }

    /// Counts the threads of another process than the current one.
    pub(crate) fn threads(self) -> usize {
        with(|scheduler, _| scheduler.waiters.iter().filter(|it| it.thread.process == self).count())
    }

    pub(crate) fn set_interruptions(self, interruptions: Interruptions) {
        self.state(|it| it.interruptions = interruptions);
    }

    /// Lets a large request take seconds, as it does with much data.
    pub(crate) fn apply_slowly(self, is_slow: bool) {
        self.state(|it| it.applies_slowly = is_slow);
    }

    /// Sets the offset of the wall clock, in seconds.
    pub(crate) fn set_clock_error(self, seconds: i64) {
        self.state(|it| it.clock.error = seconds);
    }

    pub(crate) fn pause(self, span: Duration) {
        let end = now() + span;
        self.state(|it| it.paused_until = it.paused_until.max(end));
    }

    /// Ends the process without running a destructor.
    ///
    /// All processes share the locks in statics. So an interrupted thread runs on until it waits or would have an effect.
    /// Other waiters check their locks again, because a killed thread may have had to wake them.
    pub(crate) fn kill(self) {
        self.set_interruptions(Interruptions::default());
        self.state(|it| (it.is_killed, it.paused_until) = (true, Duration::ZERO));
        with(|scheduler, _| {
            scheduler
                .waiters
                .retain(|it| it.thread.process != self || it.event == Event::Processor);
            scheduler.wake(usize::MAX, |it| {
                it.thread.process == self || matches!(it.event, Event::Futex(_))
            });
        });
    }
}

fn with<T>(work: impl FnOnce(&mut Scheduler, &'static Thread) -> T) -> T {
    let (current, steps) = (CURRENT.take().expect("this thread is simulated"), STEPS_LEFT.take());
    let result = work(SCHEDULER.lock().unwrap().as_mut().unwrap(), current);
    STEPS_LEFT.set(steps);
    CURRENT.set(Some(current));
    result
}

/// Runs `main` on host 0. From then on, this program's clocks and threads are simulated, so it can do this only once.
pub(crate) fn simulate(seed: u64, main: impl FnOnce() + Send + 'static) -> ! {
    heap::reserve();
    let mut scheduler = Scheduler {
        now: Duration::ZERO,
        random: Rng::with_seed(seed),
        processes: Vec::new(),
        waiters: Vec::new(),
        fingerprint: DefaultHasher::new(),
    };
    let first = Thread::new(scheduler.add_process(0, 1.0));
    *SCHEDULER.lock().unwrap() = Some(scheduler);
    CURRENT.set(Some(first));
    // This thread may have drawn real random numbers already.
    Process::start(0, 1.0, || {
        main();
        leave();
        std::process::exit(0)
    });
    loop {
        sleep(Duration::MAX);
    }
}

/// Takes this thread out of the simulation. No other thread runs until it opens a gate.
pub(crate) fn leave() {
    STEPS_LEFT.set(0);
    CURRENT.set(None);
}

/// Runs `work` with real system calls and the real heap. No other thread runs meanwhile.
pub(super) fn unsimulated<T>(work: impl FnOnce() -> T) -> T {
    with(|_, _| work())
}

pub(crate) fn is_simulated() -> bool {
    CURRENT.get().is_some()
}

/// Returns the true time since the start of the run.
pub(crate) fn now() -> Duration {
    with(|scheduler, _| scheduler.now)
}

/// Returns the clock of the current process, and the true time.
pub(super) fn read_clock() -> (Clock, Duration) {
    with(|scheduler, current| {
        scheduler.now += CLOCK_COST;
        (scheduler.processes[current.process.0].clock, scheduler.now)
    })
}

pub(super) fn random() -> u64 {
    with(|scheduler, _| scheduler.random.u64(..))
}

/// Adds bytes to the fingerprint of the run, which also covers each switch of threads. Returns the fingerprint.
pub(crate) fn fingerprint(bytes: &[u8]) -> u64 {
    with(|scheduler, _| {
        scheduler.fingerprint.write(bytes);
        scheduler.fingerprint.finish()
    })
}

/// Lets other threads run until `event` happens, or `limit` has passed in true time. Returns whether it has happened.
pub(super) fn wait(event: Event, limit: Duration) -> bool {
    let (next, current) = with(|scheduler, current| {
        scheduler.add_waiter(current, event, limit);
        (scheduler.take_next(), current)
    });
    leave();
    next.resume();
    current.await_turn()
}

pub(crate) fn sleep(span: Duration) {
    wait(Event::Nothing, span);
}

/// Wakes up to `count` threads that wait for `event`. Returns their number.
pub(super) fn wake(event: Event, count: usize) -> usize {
    with(|scheduler, _| scheduler.wake(count, |it| it.event == event))
}

/// Lets the threads that wait for `event` run at the time `due`, at the latest.
pub(super) fn wake_at(event: Event, due: Duration) {
    with(|scheduler, _| {
        let waiters = scheduler.waiters.iter_mut().filter(|it| it.event == event);
        waiters.for_each(|it| it.due = it.due.min(due));
    });
}

/// Removes the current thread from the simulation, and runs the next thread.
pub(super) fn end_thread() {
    wake(Event::Exit, usize::MAX);
    let next = with(|scheduler, _| scheduler.take_next());
    leave();
    next.resume();
}

/// Marks the current thread as one that [`Process::apply_slowly`] slows down.
pub(crate) fn begin_job() {
    APPLIES.set(true);
}

/// Marks a place where the thread may be interrupted: an allocation, or a reading of a clock.
pub(super) fn step() {
    if STEPS_LEFT.replace(STEPS_LEFT.get().saturating_sub(1)) == 1 {
        let span = with(|scheduler, current| {
            // Short interruptions are the most frequent ones.
            let share = scheduler.random.f64() / f64::from(1 << scheduler.random.u32(..10));
            scheduler.processes[current.process.0].interruptions().time_max.mul_f64(share)
        });
        wait(Event::Processor, span);
    }
}

/// Call it after waking another thread. It may interrupt the caller, so that the woken thread runs first.
pub(super) fn give_way() {
    if STEPS_LEFT.get() > 0 && random().is_multiple_of(2) {
        STEPS_LEFT.set(1);
    }
    step();
}

/// Runs `work` without an interruption, and counts its memory for the simulator. In a killed process it never returns.
pub(crate) fn undisturbed<T>(work: impl FnOnce() -> T) -> T {
    if Process::current().state(|it| it.is_killed) {
        sleep(Duration::MAX);
    }
    let (steps, owner) = (STEPS_LEFT.take(), OWNER.take());
    let result = work();
    OWNER.set(owner);
    STEPS_LEFT.set(steps);
    result
}
