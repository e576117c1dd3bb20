//! Adds the name and the URLs of each member that a warning mentions.
//!
//! The transport and consensus know only ids. The log learns the rest from the lines of
//! [`Cluster::announce`](crate::state::Cluster::announce). It cannot ask the state, because a thread
//! may warn while it holds the lock of the state.

use super::line::Fields;
use raftwire::transport::ConnectionError;
use serde_json::Value;
use std::collections::VecDeque;

/// How many members are remembered. Removed ones stay, because they may go on to connect.
const MEMBERS_MAX: usize = 256;
/// How much of a name or of a list of URLs is remembered.
const TEXT_BYTES_MAX: usize = 1024;

const OTHER_CLUSTER: &str = "Founders need the same --initial-cluster-token and --initial-cluster. A \
    member that joins needs --initial-cluster-state existing. Correct the flags of the member that \
    differs, and start it with an empty data directory";

#[derive(Default)]
pub(super) struct Peers(VecDeque<Peer>);

#[derive(PartialEq)]
struct Peer {
    id: u64,
    name: String,
    /// Separated by commas.
    urls: String,
}

impl Peers {
    /// Takes a line that announces a member. Returns whether it has news.
    pub(super) fn learn(&mut self, fields: &Fields) -> bool {
        let text = |name| {
            let text = fields.text(name).unwrap_or_default();
            text.char_indices().take_while(|it| it.0 < TEXT_BYTES_MAX).map(|it| it.1).collect()
        };
        let Some(id) = fields.text("member").and_then(|id| u64::from_str_radix(id, 16).ok()) else {
            return false;
        };
        let mut peer = Peer { id, name: text("member-name"), urls: text("member-urls") };
        let old = self.0.iter().position(|it| it.id == id).and_then(|at| self.0.remove(at));
        // A member has no name in the log until it has published itself.
        if let Some(old) = old.as_ref().filter(|_| peer.name.is_empty()) {
            peer.name.clone_from(&old.name);
        }
        let is_news = old.as_ref() != Some(&peer);
        self.0.truncate(MEMBERS_MAX - 1);
        self.0.push_front(peer);
        is_news
    }

    /// Adds `peer-name` and `peer-urls` for a field `peer` or `peer-id`, and so on for any other name.
    ///
    /// The ids within a text get `member-name`, `member-2-name` and so on.
    pub(super) fn describe(&self, fields: &mut Fields) {
        let mut found: Vec<(String, &Peer)> = Vec::new();
        for (name, value) in &fields.others {
            if let Some(peer) = self.0.iter().find(|peer| peer.is(value)) {
                found.push((name.trim_end_matches("-id").to_owned(), peer));
            }
        }
        let texts = fields.others.iter().filter_map(|(_, value)| value.as_str());
        let texts = [&*fields.message].into_iter().chain(texts);
        let words = texts.flat_map(|text| text.split(|it: char| !it.is_ascii_alphanumeric()));
        for id in words.filter_map(|word| u64::from_str_radix(word, 16).ok()) {
            if let Some(peer) = self.0.iter().find(|peer| peer.id == id)
                && found.iter().all(|(_, other)| other.id != id)
            {
                let count = found.iter().filter(|(name, _)| name.starts_with("member")).count();
                let name =
                    if count == 0 { "member".into() } else { format!("member-{}", count + 1) };
                found.push((name, peer));
            }
        }
        for (prefix, Peer { name, urls, .. }) in found {
            fields.add_new(&format!("{prefix}-name"), name);
            fields.add_new(&format!("{prefix}-urls"), urls);
        }
        // The transport knows no flags.
        if fields.text("error") == Some(&ConnectionError::ClusterMismatch.to_string()) {
            fields.add_new("advice", OTHER_CLUSTER);
        }
    }
}

impl Peer {
    /// Returns whether a value is the id or a URL of this member.
    fn is(&self, value: &Value) -> bool {
        let is_text = |text: &str| {
            u64::from_str_radix(text, 16) == Ok(self.id)
                || text.contains("://") && self.urls.split(',').any(|url| url == text)
        };
        value.as_u64() == Some(self.id) || value.as_str().is_some_and(is_text)
    }
}
