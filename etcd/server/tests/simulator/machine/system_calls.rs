//! Takes the place of those functions of the C library that start threads, wait, or read clocks and random numbers.
//!
//! The linker prefers a program's own functions. So the standard library, tokio and most other crates reach the scheduler
//! without a change. Only rustix bypasses the C library. A thread that is not simulated gets the original functions.
//!
//! # Safety
//!
//! Each function has the contract of the one that it replaces.

#![expect(unsafe_code, reason = "the functions of the C library take raw pointers")]

use super::scheduler::{self, Event, Thread, is_simulated};
use super::{Shared, heap};
use nix::errno::Errno;
use nix::libc::{
    self, c_int, c_long, c_uint, c_void, epoll_event, pthread_attr_t, pthread_t, timespec,
};
use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::sys::pthread::pthread_self;
use nix::unistd::{Pid, alarm};
use std::collections::{BTreeMap, BTreeSet};
use std::ptr;
use std::sync::atomic::{AtomicPtr, AtomicU32, Ordering::Relaxed};
use std::time::Duration;

/// Defines a function of the C library. Its body runs on simulated threads, and may call the `original`.
macro_rules! replace {
    ($(fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty = |$original:ident| $body:block)*) => {$(
        // SAFETY: The symbol replaces that of the C library, and takes the same arguments.
        #[unsafe(no_mangle)]
        unsafe extern "C" fn $name($($argument: $type),*) -> $result {
            // A `OnceLock` would call `syscall` itself.
            static ADDRESS: AtomicPtr<c_void> = AtomicPtr::new(ptr::null_mut());
            if ADDRESS.load(Relaxed).is_null() {
                let name = concat!(stringify!($name), "\0").as_ptr().cast();
                // SAFETY: The name ends with a zero.
                ADDRESS.store(unsafe { libc::dlsym(libc::RTLD_NEXT, name) }, Relaxed);
            }
            type Function = Option<unsafe extern "C" fn($($type),*) -> $result>;
            // SAFETY: The address is null, or that of a function with this signature.
            let function = unsafe { std::mem::transmute::<*mut c_void, Function>(ADDRESS.load(Relaxed)) };
            // SAFETY: The caller keeps the contract, and so does each body.
            let $original = |$($argument: $type),*| unsafe { function.unwrap()($($argument),*) };
            if is_simulated() $body else { $original($($argument),*) }
        }
    )*};
}

type Routine = unsafe extern "C" fn(*mut c_void) -> *mut c_void;

/// The threads that have not ended.
static RUNNING: Shared<BTreeSet<pthread_t>> = Shared::new(BTreeSet::new());
/// For each file, the epoll that watches it. A runtime of tokio is woken by a write to such a file.
static WATCHED: Shared<BTreeMap<c_int, c_int>> = Shared::new(BTreeMap::new());

replace! {
    // The original is variadic. On x86-64 and AArch64, Linux passes such integers like any others, so an
    // argument that the caller has left out is an arbitrary number. Only those two ABIs promise that, not Rust.
    fn syscall(number: c_long, a: usize, b: usize, c: usize, d: usize, e: usize, f: usize) -> c_long = |original| {
        match number {
            // SAFETY: These are the arguments of `futex`.
            libc::SYS_futex => unsafe { futex(a, b, c, d) },
            libc::SYS_getrandom => panic!("a crate bypasses the simulated getrandom"),
            _ => original(number, a, b, c, d, e, f),
        }
    }

    fn pthread_create(id: *mut pthread_t, options: *mut pthread_attr_t, routine: Routine, argument: *mut c_void) -> c_int = |original| {
        RUNNING.with(|running| {
            assert!(!options.is_null(), "the simulator lacks threads without attributes");
            // SAFETY: The standard library makes new attributes for each thread. Nothing else uses this stack.
            assert_eq!(unsafe { libc::pthread_attr_setstack(options, heap::stack(), heap::STACK_BYTES) }, 0);
            let start: Box<Start> = Box::new((Thread::announce(), routine, argument));
            assert_eq!(original(id, options, run_thread, Box::into_raw(start).cast()), 0, "too many threads");
            // SAFETY: The original has written the id.
            running.insert(unsafe { *id });
            0
        })
    }

    // Rust panics if a thread has no guard page. The simulator's stacks have one, but the C library does not know that.
    fn pthread_attr_getguardsize(options: *const pthread_attr_t, bytes: *mut usize) -> c_int = |original| {
        // SAFETY: The caller gives room for the size.
        unsafe { bytes.write(4096) };
        0
    }

    fn pthread_join(id: pthread_t, result: *mut *mut c_void) -> c_int = |original| {
        while RUNNING.with(|running| running.contains(&id)) {
            scheduler::wait(Event::Exit, Duration::MAX);
        }
        original(id, result)
    }

    fn clock_nanosleep(id: c_int, flags: c_int, time: *const timespec, left: *mut timespec) -> c_int = |original| {
        panic!("the simulator lacks thread::sleep")
    }

    fn sched_yield() -> c_int = |original| {
        scheduler::sleep(Duration::ZERO);
        0
    }

    fn epoll_ctl(epoll: c_int, operation: c_int, file: c_int, event: *mut epoll_event) -> c_int = |original| {
        // File descriptors can differ between runs. So this map uses the real heap, to keep simulated addresses deterministic.
        WATCHED.with(|watched| scheduler::unsimulated(|| watched.insert(file, epoll)));
        original(epoll, operation, file, event)
    }

    fn epoll_wait(epoll: c_int, events: *mut epoll_event, count: c_int, limit_ms: c_int) -> c_int = |original| {
        let limit = u64::try_from(limit_ms).map_or(Duration::MAX, Duration::from_millis);
        match original(epoll, events, count, 0) {
            0 if wait(Event::Epoll(epoll), limit) => original(epoll, events, count, 0),
            found => found,
        }
    }

    fn write(file: c_int, bytes: *const c_void, count: usize) -> isize = |original| {
        if let Some(epoll) = WATCHED.with(|watched| watched.get(&file).copied()) {
            scheduler::wake(Event::Epoll(epoll), 1);
        }
        original(file, bytes, count)
    }

    fn clock_gettime(id: libc::clockid_t, time: *mut timespec) -> c_int = |original| {
        let (clock, now) = scheduler::read_clock();
        let read = if id == libc::CLOCK_REALTIME { clock.time_of_day(now) } else { clock.steady(now) };
        let read = timespec { tv_sec: read.as_secs().cast_signed(), tv_nsec: read.subsec_nanos().into() };
        // SAFETY: The caller gives room for the time.
        unsafe { time.write(read) };
        scheduler::step();
        0
    }

    fn getrandom(buffer: *mut u8, count: usize, flags: c_uint) -> isize = |original| {
        for position in 0..count {
            // SAFETY: The caller gives room for `count` bytes.
            unsafe { buffer.wrapping_add(position).write(scheduler::random().to_le_bytes()[0]) };
        }
        count.cast_signed()
    }
}

/// Waits for at most `limit` on the clock of the current process.
fn wait(event: Event, limit: Duration) -> bool {
    scheduler::wait(event, scheduler::read_clock().0.true_span(limit))
}

/// Simulates `futex`, which locks, condition variables and channels use.
///
/// # Safety
///
/// For a wait, `address` must point to an `AtomicU32`, and `time` must be 0 or point to a `timespec`.
#[expect(
    clippy::cast_possible_truncation,
    reason = "the upper halves of these registers mean nothing"
)]
unsafe fn futex(address: usize, operation: usize, value: usize, time: usize) -> c_long {
    let (operation, value) = (operation as c_int & !libc::FUTEX_PRIVATE_FLAG, value as u32);
    if operation == libc::FUTEX_WAKE {
        let woken = scheduler::wake(Event::Futex(address), value as usize);
        if woken > 0 {
            scheduler::give_way();
        }
        return woken as c_long;
    }
    let begin = match (operation, scheduler::read_clock()) {
        (libc::FUTEX_WAIT, _) => Duration::ZERO,
        (libc::FUTEX_WAIT_BITSET, (clock, now)) => clock.steady(now),
        _ => panic!("the simulator lacks the operation {operation} of futex"),
    };
    // SAFETY: A wait has the address of an atomic number.
    let word = unsafe { &*(address as *const AtomicU32) };
    // SAFETY: A wait has the address of a time, or null.
    let end = unsafe { (time as *const timespec).as_ref() };
    let end = end.map_or(Duration::MAX, |it| Duration::new(it.tv_sec as u64, it.tv_nsec as u32));
    match word.load(Relaxed) == value {
        true if wait(Event::Futex(address), end.saturating_sub(begin)) => return 0,
        true => Errno::ETIMEDOUT.set(),
        false => Errno::EAGAIN.set(),
    }
    -1
}

type Start = (&'static Thread, Routine, *mut c_void);

/// Runs a new thread under the scheduler.
///
/// # Safety
///
/// `start` must come from `Box::<Start>::into_raw`, and nobody else may use it.
unsafe extern "C" fn run_thread(start: *mut c_void) -> *mut c_void {
    thread_local!(static END: End = const { End });
    // SAFETY: `pthread_create` has given up this box.
    let (thread, routine, argument) = *unsafe { Box::from_raw(start.cast::<Start>()) };
    thread.await_turn();
    // The variables of a thread are dropped in reverse order. So all others are dropped within the thread's turn.
    END.with(|_| ());
    // SAFETY: The caller of `pthread_create` has asked for this call.
    unsafe { routine(argument) }
}

struct End;

impl Drop for End {
    fn drop(&mut self) {
        if is_simulated() {
            RUNNING.with(|running| running.remove(&pthread_self()));
            scheduler::end_thread();
        }
    }
}

/// Keeps this program on one of its processors, where a switch of threads is fastest. Ends it after `seconds_max`.
pub(crate) fn confine(worker: usize, seconds_max: u32) {
    let this_thread = Pid::from_raw(0);
    let allowed = sched_getaffinity(this_thread).expect("the program can list its processors");
    let numbers = (0..CpuSet::count()).filter(|&number| allowed.is_set(number) == Ok(true));
    let number = numbers.cycle().nth(worker).expect("the program has a processor");
    let mut chosen = CpuSet::new();
    // If the thread cannot be bound to one processor, the simulation is slower but still correct.
    let _ = chosen.set(number).and_then(|()| sched_setaffinity(this_thread, &chosen));
    // With this policy, a woken thread lets the one that has woken it go to sleep first.
    // SAFETY: The pointer refers to a `sched_param`, which outlives the call.
    unsafe {
        libc::sched_setscheduler(0, libc::SCHED_BATCH, &libc::sched_param { sched_priority: 0 })
    };
    alarm::set(seconds_max);
}
