//! The two ways to send a snapshot. The transport carries a chunk as it carries a whole snapshot.

use crate::client::Client;
use crate::types::{RaftTypes, SnapshotData};
use crate::wire::{self, MetaOf, Nine};
use openraft::error::RaftError;
use openraft::network::RPCOption;
use openraft::raft::InstallSnapshotRequest;
use openraft::{Raft, Snapshot, Vote};
use raftwire::raftpb::Message;
use raftwire_openraft_core::internal::{Ballot, Codec, Fault, Target};
use std::io::{self, Read};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncSeek, AsyncSeekExt, AsyncWrite};
use tokio::runtime::Handle;

/// The receiver holds a chunk in memory.
const CHUNK_BYTES_MAX: u64 = 64 << 20;

/// The values of the field `commit` of a request. Its `index` is the offset of a chunk.
const WHOLE: u64 = 0;
const CHUNK: u64 = 1;
const LAST_CHUNK: u64 = 2;

/// Sends a snapshot in chunks of `snapshot_max_chunk_size`, which the receiver passes to `Raft::install_snapshot`.
///
/// The data is anything that can read, write and seek, such as `tokio::fs::File` or `Cursor<Vec<u8>>`.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Chunks;

/// Sends a snapshot as one stream, which the receiver passes to `Raft::install_full_snapshot`.
///
/// The data implements [`SnapshotData`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Full;

/// A way to send the snapshots of `C`: [`Chunks`] or [`Full`]. All nodes of a group must use the same one.
#[diagnostic::on_unimplemented(
    note = "for data that cannot read, write and seek, implement `SnapshotData` and call `with_full_snapshots`"
)]
pub trait Snapshots<C: RaftTypes>: Send + Sync + Sized + 'static {
    /// Returns the vote that the node has afterwards.
    #[doc(hidden)]
    fn send(
        client: &Client<C, Self>,
        vote: Vote<C::NodeId>,
        snapshot: Snapshot<C>,
        option: RPCOption,
    ) -> impl Future<Output = Result<Vote<C::NodeId>, Fault<C::NodeId>>> + Send;

    /// Blocks until raft has the data. Returns the vote, or `None` if the sender must begin again.
    #[doc(hidden)]
    fn receive(
        raft: &Raft<C>,
        runtime: &Handle,
        head: (Vote<C::NodeId>, MetaOf<C>, &Message),
        reader: &mut dyn Read,
    ) -> io::Result<Option<Vote<C::NodeId>>>;
}

/// Returns the vote of the node, or `None` if it lacks the chunks before this one.
pub(crate) async fn send_chunk<C: RaftTypes>(
    target: &Target<Nine<C>>,
    InstallSnapshotRequest { vote, meta, offset, data, done }: InstallSnapshotRequest<C>,
    option: &RPCOption,
) -> Result<Option<Vote<C::NodeId>>, Fault<C::NodeId>> {
    let request = target.link.codec.snapshot_request(&vote, wire::meta(&meta));
    let request = request.map_err(|error| target.unreachable(error))?;
    let request =
        Message { index: offset, commit: if done { LAST_CHUNK } else { CHUNK }, ..request };
    let body = data.into_body().map_err(|error| target.unreachable(error))?;
    let answer = target.send_snapshot(request, body, option.hard_ttl(), Codec::read_vote_answer);
    answer.await.map(|Ballot { vote, flag, .. }| flag.then_some(vote))
}

impl<C> Snapshots<C> for Chunks
where
    C: RaftTypes<SnapshotData: AsyncRead + AsyncWrite + AsyncSeek + Unpin>,
{
    /// openraft's own loop gives each chunk a fixed time, whatever the speed of the link.
    async fn send(
        client: &Client<C, Self>,
        vote: Vote<C::NodeId>,
        Snapshot { meta, mut snapshot }: Snapshot<C>,
        option: RPCOption,
    ) -> Result<Vote<C::NodeId>, Fault<C::NodeId>> {
        let target = &client.target;
        let unreadable = |error| target.unreachable(format!("cannot read the snapshot: {error}"));
        let size = option.snapshot_chunk_size().map_or(CHUNK_BYTES_MAX, |size| size as u64);
        let (size, mut offset) = (size.clamp(1, CHUNK_BYTES_MAX), 0);
        snapshot.rewind().await.map_err(unreadable)?;
        loop {
            let mut data = Vec::new();
            let bytes = (&mut snapshot).take(size).read_to_end(&mut data).await;
            let bytes = bytes.map_err(unreadable)? as u64;
            let (meta, done) = (meta.clone(), bytes < size);
            let chunk = InstallSnapshotRequest { vote: vote.clone(), meta, offset, data, done };
            match send_chunk(target, chunk, &option).await? {
                None => return Err(target.broken("the node has lost the snapshot's first chunks")),
                Some(other) if done || other.leader_id > vote.leader_id => return Ok(other),
                Some(_) => offset += bytes,
            }
        }
    }

    fn receive(
        raft: &Raft<C>,
        runtime: &Handle,
        (vote, meta, request): (Vote<C::NodeId>, MetaOf<C>, &Message),
        reader: &mut dyn Read,
    ) -> io::Result<Option<Vote<C::NodeId>>> {
        if request.commit == WHOLE {
            return Err(io::Error::other(OTHER_WAY));
        }
        let data = Vec::receive(&mut reader.take(CHUNK_BYTES_MAX + 1))?;
        if data.len() as u64 > CHUNK_BYTES_MAX {
            let text =
                format!("a chunk exceeds {CHUNK_BYTES_MAX} bytes: lower snapshot_max_chunk_size");
            return Err(io::Error::other(text));
        }
        let (offset, done) = (request.index, request.commit == LAST_CHUNK);
        let chunk = InstallSnapshotRequest { vote, meta, offset, data, done };
        #[allow(deprecated, reason = "only with openraft's feature `generic-snapshot-data`")]
        match runtime.block_on(raft.install_snapshot(chunk)) {
            Ok(response) => Ok(Some(response.vote)),
            Err(RaftError::APIError(_)) => Ok(None),
            Err(RaftError::Fatal(error)) => Err(io::Error::other(error)),
        }
    }
}

const OTHER_WAY: &str = "call with_full_snapshots on all nodes of a group, or on none";

impl<C: RaftTypes<SnapshotData: SnapshotData>> Snapshots<C> for Full {
    async fn send(
        client: &Client<C, Self>,
        vote: Vote<C::NodeId>,
        Snapshot { meta, snapshot }: Snapshot<C>,
        option: RPCOption,
    ) -> Result<Vote<C::NodeId>, Fault<C::NodeId>> {
        let target = &client.target;
        let request = target.link.codec.snapshot_request(&vote, wire::meta(&meta));
        let request = request.map_err(|error| target.unreachable(error))?;
        let body = snapshot.into_body().map_err(|error| target.unreachable(error))?;
        let answer =
            target.send_snapshot(request, body, option.hard_ttl(), Codec::read_vote_answer);
        Ok(answer.await?.vote)
    }

    fn receive(
        raft: &Raft<C>,
        runtime: &Handle,
        (vote, meta, request): (Vote<C::NodeId>, MetaOf<C>, &Message),
        reader: &mut dyn Read,
    ) -> io::Result<Option<Vote<C::NodeId>>> {
        if request.commit != WHOLE {
            return Err(io::Error::other(OTHER_WAY));
        }
        let snapshot = Box::new(C::SnapshotData::receive(reader)?);
        // Read to the end of the body. Only that shows that the leader has not failed or canceled the snapshot.
        io::copy(reader, &mut io::sink())?;
        let installed =
            runtime.block_on(raft.install_full_snapshot(vote, Snapshot { meta, snapshot }));
        Ok(Some(installed.map_err(io::Error::other)?.vote))
    }
}
