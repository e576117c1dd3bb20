//! Counts the requests, for `/v2/stats/store`.

use crate::error::Code;
use crate::event::Action;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Stats {
    gets_success: u64,
    gets_fail: u64,
    sets_success: u64,
    sets_fail: u64,
    delete_success: u64,
    delete_fail: u64,
    update_success: u64,
    update_fail: u64,
    create_success: u64,
    create_fail: u64,
    compare_and_swap_success: u64,
    compare_and_swap_fail: u64,
    compare_and_delete_success: u64,
    compare_and_delete_fail: u64,
    expire_count: u64,
    pub(crate) watchers: usize,
}

impl Stats {
    /// Counts a request as etcd does, which takes some errors for a success.
    pub(crate) const fn count(&mut self, action: Action, error: Option<Code>) {
        let is_missing = matches!(error, Some(Code::KeyNotFound | Code::NotDirectory));
        let is_ok = error.is_none();
        let is_ok_or_root = matches!(error, None | Some(Code::ReadOnly));
        if is_missing && matches!(action, Action::Create) {
            self.sets_fail = self.sets_fail.wrapping_add(1);
        }
        let counter = match action {
            Action::Get if is_ok => &mut self.gets_success,
            Action::Get => &mut self.gets_fail,
            Action::Set if is_ok => &mut self.sets_success,
            Action::Set => &mut self.sets_fail,
            Action::Create if is_ok => &mut self.create_success,
            Action::Create => &mut self.create_fail,
            Action::Delete if is_ok_or_root => &mut self.delete_success,
            Action::Delete => &mut self.delete_fail,
            Action::CompareAndSwap if is_ok_or_root => &mut self.compare_and_swap_success,
            Action::CompareAndSwap => &mut self.compare_and_swap_fail,
            Action::Update if is_missing => &mut self.update_fail,
            Action::Update => &mut self.update_success,
            Action::CompareAndDelete if is_missing => &mut self.compare_and_delete_fail,
            Action::CompareAndDelete => &mut self.compare_and_delete_success,
            Action::Expire => &mut self.expire_count,
        };
        *counter = counter.wrapping_add(1);
    }

    pub(crate) fn json(&self) -> String {
        // JSON can hold all numbers.
        serde_json::to_string(self).unwrap_or_default()
    }
}
