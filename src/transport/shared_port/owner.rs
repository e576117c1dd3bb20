//! Tells from the first bytes of a connection whom it is for. Sans-IO.
//!
//! The path alone would not do. An application's old network often has routes such as `/raft/snapshot`.
//!
//! `acceptor.rs` peeks at the socket.

use crate::http::{HeadLimits, RequestHead};
use crate::transport::protocol::identity::is_raftwire;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Owner {
    Application,
    Transport { has_tls: bool },
}

/// Returns `None` if more bytes are needed.
pub(super) fn owner(bytes: &[u8], limits: &HeadLimits) -> Option<Owner> {
    #[cfg(feature = "tls-no-provider")]
    if crate::tls::is_hello_of_peer(bytes)? {
        return Some(Owner::Transport { has_tls: true });
    }
    let may_begin_with = |start: &str| start.bytes().zip(bytes).all(|(one, other)| one == *other);
    // A proxy may pass on the whole URL.
    if !["GET /raft", "POST /raft", "GET http", "POST http"].into_iter().any(may_begin_with) {
        return Some(Owner::Application);
    }
    Some(match RequestHead::parse(bytes, limits).transpose()? {
        Ok((head, _)) if is_raftwire(&head.headers) => Owner::Transport { has_tls: false },
        _ => Owner::Application,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_part_of_a_request_has_another_owner_than_the_whole() {
        let ours = Owner::Transport { has_tls: false };
        for (request, expected) in [
            ("GET /raft/probing HTTP/1.1\r\nHost: a\r\nUser-Agent: raftwire/0.1\r\n\r\n", ours),
            ("POST http://a/raft HTTP/1.1\r\nuser-agent: raftwire/0.1\r\n\r\n\0\0", ours),
            (
                "POST /raft/snapshot HTTP/1.1\r\n\r\nUser-Agent: raftwire/0.1\r\n",
                Owner::Application,
            ),
            ("GET /raft\0", Owner::Application),
            ("GET /a", Owner::Application),
            ("PR", Owner::Application),
            ("\0", Owner::Application),
            ("\x16\0", Owner::Application),
        ] {
            let of_part = |len| owner(&request.as_bytes()[..len], &HeadLimits::default());
            assert_eq!(of_part(request.len()), Some(expected), "{request:?}");
            assert!((0..request.len()).filter_map(of_part).all(|it| it == expected), "{request:?}");
        }
    }
}
