//! The shapes of messages, and the name of a load of a cluster.

pub(crate) use raftwire_count::shape::{CODEC_GRID, FIRST_INDEX, STREAM_GRID, Shape, TERM};

/// The usual load of a cluster. The names of loads do not mention it.
pub(crate) const USUAL_MEMBERS: u32 = 3;
pub(crate) const USUAL_VALUE_BYTES: u32 = 256;

/// Reads the option `--members`.
pub(crate) fn members(text: &str) -> Result<u32, &'static str> {
    text.parse().ok().filter(|count| [3, 5, 7].contains(count)).ok_or("expected 3, 5 or 7")
}

/// Names the load of a cluster: `16 proposers`, `16 clients of 64KiB`, `256 proposers, 5 members,
/// 200/s`.
pub(crate) fn load_name(
    members: u64,
    value_bytes: u64,
    count: u64,
    who: &str,
    rate: Option<u64>,
) -> String {
    let mut name = format!("{count} {who}{}", if count == 1 { "" } else { "s" });
    if value_bytes != u64::from(USUAL_VALUE_BYTES) {
        let value = Shape::new(1, usize::try_from(value_bytes).unwrap_or(usize::MAX)).to_string();
        name += &format!(" of {}", value.trim_start_matches("1x"));
    }
    if members != u64::from(USUAL_MEMBERS) {
        name += &format!(", {members} members");
    }
    if let Some(rate) = rate {
        name += &format!(", {rate}/s");
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_what_is_unusual_about_a_load() {
        assert_eq!(load_name(3, 256, 1, "proposer", None), "1 proposer");
        assert_eq!(load_name(3, 65_536, 16, "client", None), "16 clients of 64KiB");
        assert_eq!(
            load_name(5, 256, 256, "proposer", Some(200)),
            "256 proposers, 5 members, 200/s"
        );
    }
}
