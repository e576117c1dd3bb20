//! A line between two members that can be slow, and can lose what one of them sends.

use super::*;
use std::io;
use tokio::io::{ReadHalf, WriteHalf};
use tokio::sync::watch;

/// How many bytes a socket accepts before the line transfers them. The transport sets the same limit for TCP.
const UNSENT_BYTES: usize = 128 << 10;

/// The connections share the line in turns of this many bytes.
const TURN_BYTES: usize = 16 << 10;

/// The line between members 1 and 2. All their connections share it.
pub(crate) struct Line {
    members: Mutex<Vec<Transport<Message>>>,
    /// The two directions: from member 1, and from member 2.
    lanes: [Lane; 2],
}

/// One direction of the line.
struct Lane {
    bytes_per_second: Option<usize>,
    /// Connections take turns. The lock is fair.
    turn: tokio::sync::Mutex<()>,
    is_lost: watch::Sender<bool>,
}

/// Dials the other member.
struct LineEnd {
    line: Arc<Line>,
    from: usize,
}

impl Line {
    /// Starts members 1 and 2, which know each other's address.
    pub(crate) fn between_members(
        bytes_per_second: Option<usize>,
        set: impl Fn(&mut TransportConfig),
    ) -> (Arc<Self>, [Member; 2]) {
        let lane = || Lane {
            bytes_per_second,
            turn: tokio::sync::Mutex::default(),
            is_lost: watch::Sender::new(false),
        };
        let line = Arc::new(Self { members: Mutex::default(), lanes: [lane(), lane()] });
        let members = [0, 1].map(|from| {
            let end = Arc::new(LineEnd { line: line.clone(), from });
            Member::dialing(config_with(from as u64 + 1, &set), end)
        });
        line.members.lock().unwrap().extend(members.iter().map(|member| member.transport.clone()));
        for (member, peer) in members.iter().zip([2, 1]) {
            member.transport.add_peer(MemberId(peer), &[url("other")]).unwrap();
        }
        (line, members)
    }

    /// Loses everything that `member` sends from now on, or until the line is mended. Connections that have lost
    /// something do not recover.
    pub(crate) fn lose_from(&self, member: usize, is_lost: bool) {
        self.lanes[member - 1].is_lost.send_replace(is_lost);
    }

    async fn carry(
        self: Arc<Self>,
        from: usize,
        mut source: ReadHalf<DuplexStream>,
        mut target: WriteHalf<DuplexStream>,
    ) -> io::Result<()> {
        let Lane { bytes_per_second, turn, is_lost } = &self.lanes[from];
        let mut is_lost = is_lost.subscribe();
        let mut piece = vec![0; TURN_BYTES];
        loop {
            let len = tokio::select! {
                biased;
                // Stop reading too. This blocks the sender, as missing TCP acknowledgements would.
                () = lost(&mut is_lost) => std::future::pending().await,
                len = source.read(&mut piece) => len?,
            };
            if len == 0 {
                return target.shutdown().await;
            }
            if let Some(rate) = bytes_per_second {
                let _turn = turn.lock().await;
                sleep(Duration::from_secs_f64(len as f64 / *rate as f64)).await;
            }
            target.write_all(&piece[..len]).await?;
        }
    }
}

/// Waits until the line is broken.
async fn lost(is_lost: &mut watch::Receiver<bool>) {
    let _ = is_lost.wait_for(|is_lost| *is_lost).await.is_ok();
}

impl Dial for LineEnd {
    fn dial(&self, _: &PeerUrl) -> DialFuture {
        let Self { line, from } = self;
        let (from, to) = (*from, 1 - *from);
        if line.lanes.iter().any(|lane| *lane.is_lost.borrow()) {
            return Box::pin(std::future::pending());
        }
        let (near, near_end) = tokio::io::duplex(UNSENT_BYTES);
        let (far_end, far) = tokio::io::duplex(UNSENT_BYTES);
        let member = line.members.lock().unwrap().get(to).cloned();
        if member.is_none_or(|member| member.accept(Box::new(far), None).is_err()) {
            return Box::pin(async { Err(ErrorKind::ConnectionRefused.into()) });
        }
        let (from_near, to_near) = tokio::io::split(near_end);
        let (from_far, to_far) = tokio::io::split(far_end);
        tokio::spawn(line.clone().carry(from, from_near, to_far));
        tokio::spawn(line.clone().carry(to, from_far, to_near));
        Box::pin(async { Ok(Box::new(near) as BoxSocket) })
    }
}
