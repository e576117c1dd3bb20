//! Converts the data of snapshots, by the trait `SnapshotData` or by the application's functions.

use crate::traits::SnapshotData;
use futures_util::future::BoxFuture;
use raftwire::transport::SnapshotBody;
use std::io::{self, Read};

type Sender<D> = dyn Fn(D) -> BoxFuture<'static, io::Result<SnapshotBody>> + Send + Sync;
type Receiver<D> = dyn Fn(&mut dyn Read) -> io::Result<D> + Send + Sync;

pub(crate) struct Snapshots<D> {
    pub(crate) send: Box<Sender<D>>,
    pub(crate) receive: Box<Receiver<D>>,
}

impl<D> Snapshots<D> {
    pub(crate) fn new<F: Future<Output = io::Result<SnapshotBody>> + Send + 'static>(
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
