//! Converts the data of snapshots, by the trait `SnapshotData` or by the application's functions.

use crate::{Format, Network, RaftTypes, SnapshotData};
use bytes::Bytes;
use raftwire::transport::SnapshotBody;
use raftwire_openraft_core::internal::{BoxFuture, Coder};
use std::io::{self, Read};

// A host's new network may have any data. With one type here, the compiler infers that type.
impl<C: RaftTypes> Network<C, Bytes> {
    /// Sends and receives snapshots with your functions, so their data may have any type.
    ///
    /// Call this directly on the host's new network. `send` returns the bytes of a snapshot, and the body's reader may block.
    /// It is called once the node is reachable and has room. Both may take any time.
    ///
    /// `receive` runs on a thread that may block, also in `Handle::current().block_on`. Its reader ends only if the snapshot is
    /// complete, and fails otherwise. Two calls may overlap, so give each one its own file. The leader gets the text of an error.
    /// If [`uses_threads`](raftwire::transport::SnapshotLimits::uses_threads) is off, `receive` runs on the host's thread and must not block.
    ///
    /// ```
    /// use raftwire_openraft_010::transport::SnapshotBody;
    /// use std::io::{self, Seek};
    /// use tokio::fs::File;
    /// # use raftwire_openraft_010::{GroupId, Host, Network, TypeConfig};
    ///
    /// # fn network<C: TypeConfig>(host: Host, directory: std::path::PathBuf) -> Network<C, File> {
    /// host.network(GroupId(0)).with_snapshots(
    ///     async |file: File| Ok(SnapshotBody::until_end(file.into_std().await)),
    ///     move |reader| {
    ///         let mut file = tempfile::tempfile_in(&directory)?;
    ///         io::copy(reader, &mut file)?;
    ///         file.rewind()?;
    ///         Ok(File::from_std(file))
    ///     },
    /// )
    /// # }
    /// ```
    #[must_use]
    pub fn with_snapshots<D, F>(
        self,
        send: impl Fn(D) -> F + Send + Sync + 'static,
        receive: impl Fn(&mut dyn Read) -> io::Result<D> + Send + Sync + 'static,
    ) -> Network<C, D>
    where
        F: Future<Output = io::Result<SnapshotBody>> + Send + 'static,
    {
        Network::with(self.link(), Snapshots::new(send, receive))
    }

    /// Sends the data of snapshots in a [`Format`], such as a struct with `Serde`.
    ///
    /// Call this directly on the host's new network. Both nodes hold the whole snapshot in memory, so set
    /// [`database_bytes_max`](raftwire::transport::SnapshotLimits::database_bytes_max).
    /// The sender refuses data that would arrive changed, as [`check`](Self::check) does for a command.
    #[must_use]
    pub fn with_snapshot_format<D: Send + 'static, F: Format<D>>(
        self,
        _format: F,
    ) -> Network<C, D> {
        let (coder, limits) = (Coder::of::<F>(), self.link().host.snapshot_limits);
        let send = move |data: D| async move {
            let encode = move || coder.encode_checked(&data);
            let bytes = match limits.uses_threads {
                true => tokio::task::spawn_blocking(encode).await?,
                false => encode(),
            };
            bytes
                .map_err(|it| io::Error::other(format!("cannot encode the snapshot: {it}")))?
                .into_body()
        };
        self.with_snapshots(send, move |reader| {
            let data = (coder.decode)(Bytes::receive(reader)?);
            data.map_err(|it| io::Error::other(format!("cannot decode the snapshot: {it}")))
        })
    }
}

type Sender<D> = dyn Fn(D) -> BoxFuture<'static, io::Result<SnapshotBody>> + Send + Sync;
type Receiver<D> = dyn Fn(&mut dyn Read) -> io::Result<D> + Send + Sync;

pub(crate) struct Snapshots<D> {
    pub(crate) send: Box<Sender<D>>,
    pub(crate) receive: Box<Receiver<D>>,
}

impl<D> Snapshots<D> {
    fn new<F: Future<Output = io::Result<SnapshotBody>> + Send + 'static>(
        send: impl Fn(D) -> F + Send + Sync + 'static,
        receive: impl Fn(&mut dyn Read) -> io::Result<D> + Send + Sync + 'static,
    ) -> Self {
        Self { send: Box::new(move |data| Box::pin(send(data))), receive: Box::new(receive) }
    }

    pub(crate) fn by_trait() -> Self
    where
        D: SnapshotData,
    {
        Self::new(|data| async { D::into_body(data) }, D::receive)
    }
}
