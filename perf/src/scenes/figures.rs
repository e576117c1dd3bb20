//! The figures of a run.

use std::collections::BTreeMap;

use serde_json::{Value, json};

/// The figures of one run, each with an error that explains it. Less is better.
#[derive(Debug, Default)]
pub(super) struct Figures(pub(super) BTreeMap<Key, (u64, String)>);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) measure: Measure,
    /// The name of the client's only member, `all`, or a balancer. Empty in a figure of the cluster, and in a sum of all clients.
    pub(super) client: String,
    pub(super) call: String,
}

impl Key {
    /// Returns the client's member, if it knows only one.
    pub(super) fn member(&self) -> Option<usize> {
        self.client.strip_prefix('m')?.parse().ok()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Measure {
    Unfounded,
    Exits,
    Unserved,
    Recovery,
    SecondOwners,
    LostLeases,
    OldValues,
    EarlyEnd,
    LateEnd,
    Failed,
    Longest,
    Usual,
}

impl Figures {
    /// Reads the last line of a run.
    pub(super) fn parse(outcome: &Value) -> Option<Self> {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let mut figures = Self::default();
        let mut add = |measure, of: &Value, figure, note: &Value| {
            let key = Key { measure, client: text(&of["client"]), call: text(&of["kind"]) };
            let (sum, first_note) = figures.0.entry(key).or_default();
            *sum += figure;
            if first_note.is_empty() {
                *first_note = text(note);
            }
        };
        let (none, exits, unfounded) = (&Value::Null, &outcome["exits"], &outcome["unfounded"]);
        add(Measure::Exits, none, exits.as_array()?.len() as u64, &exits[0]);
        add(Measure::Unfounded, none, unfounded.is_string().into(), unfounded);
        if unfounded.is_string() {
            return Some(figures);
        }
        add(Measure::Recovery, none, outcome["recovery_ms"].as_u64()?, none);
        add(Measure::Unserved, none, outcome["unserved"].is_string().into(), &outcome["unserved"]);
        let all = outcome["calls"].as_array()?;
        // Chance often decides which client loses its lease.
        let lost = all.iter().filter(|it| it["kind"] == "lease" && it["failed"] != 0).count();
        add(Measure::LostLeases, none, lost as u64, none);
        for calls in all {
            let [failed, longest, usual] =
                ["failed", "longest_ms", "usual_ms"].map(|name| calls[name].as_u64());
            match calls["kind"].as_str()? {
                "lease" => add(Measure::LostLeases, calls, failed?, none),
                "lock" | "election" => add(Measure::SecondOwners, calls, failed?, none),
                "overwrite" => add(Measure::OldValues, calls, failed?, none),
                "renewed key" => add(Measure::EarlyEnd, calls, longest?, none),
                "abandoned key" => add(Measure::LateEnd, calls, longest?, none),
                kind => {
                    // Failures that are spread over the clients add up.
                    for of in [calls, &json!({"kind": kind})] {
                        add(Measure::Failed, of, failed?, &calls["error"]);
                    }
                    add(Measure::Longest, calls, longest?, none);
                    // Watches, bursts and jobs wait for other calls, so their usual wait is not compared.
                    if !["watch", "burst", "job"].contains(&kind) {
                        add(Measure::Usual, calls, usual?, none);
                    }
                }
            }
        }
        Some(figures)
    }

    pub(super) fn failed_calls(&self) -> u64 {
        let counts = |key: &Key| matches!(key.measure, Measure::Failed | Measure::OldValues);
        self.0
            .iter()
            .filter(|(key, _)| counts(key) && !key.client.is_empty())
            .map(|it| it.1.0)
            .sum()
    }

    pub(super) fn has(&self, measure: Measure) -> bool {
        self.0.iter().any(|(key, (figure, _))| key.measure == measure && *figure > 0)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Returns a run in which so many calls of a kind have failed at each of these clients.
    pub(crate) fn failing(clients: &[&str], kind: &str, failed: u64) -> Figures {
        let of = |client| json!({"client": client, "kind": kind, "failed": failed, "longest_ms": 9, "usual_ms": 1});
        let calls: Vec<_> = clients.iter().map(of).collect();
        Figures::parse(&json!({"calls": calls, "exits": [], "recovery_ms": 0})).unwrap()
    }

    #[test]
    fn an_outcome_without_calls_is_invalid() {
        assert!(Figures::parse(&json!({"exits": [], "recovery_ms": 0})).is_none());
    }
}
