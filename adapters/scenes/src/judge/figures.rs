//! The figures that are compared with those on tonic.

use super::Outcome;
use super::limits::{self, Margin};

pub(super) struct Figure {
    pub(super) name: &'static str,
    pub(super) of: fn(&Outcome) -> u64,
    pub(super) margin: Margin,
}

const fn figure(name: &'static str, of: fn(&Outcome) -> u64, margin: Margin) -> Figure {
    Figure { name, of, margin }
}

pub(super) const FIGURES: [Figure; 12] = [
    figure("elections", |it| it.elections, limits::ELECTIONS),
    figure("failed writes", |it| it.seen.failed_writes, limits::WRITES),
    figure("longest wait", |it| it.seen.longest_wait_ms, limits::TIME_MS),
    figure("catching up", |it| it.catch_up_ms, limits::TIME_MS),
    figure("bytes", |it| it.sent_bytes, limits::BYTES),
    figure("slowest landing", |it| it.seen.landing_ms, limits::TIME_MS),
    figure("late landing", |it| it.seen.late_ms, limits::TIME_MS),
    figure("overtaken", |it| if it.promises_order { 0 } else { it.seen.overtaken }, limits::RARE),
    figure("old values", |it| it.seen.old_values, limits::WRITES),
    figure("repeats", |it| it.seen.repeats, limits::WRITES),
    figure("failed beside", |it| it.seen.failed_beside, limits::RARE),
    figure("wait beside", |it| it.seen.wait_beside_ms, limits::TIME_MS),
];
