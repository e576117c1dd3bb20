//! Stops a transport whose runtime has ended.
//!
//! A handler often holds its transport. That cycle would keep the port, and all that the handler holds, for ever.

use crate::transport::tasks::Tasks;
use crate::transport::{Transport, TransportMessage};
use std::sync::{Arc, Weak};

/// Aborts a running transport when it is dropped. A task holds it, so it does not keep the transport alive.
pub(super) struct AbortOnDrop<M: TransportMessage> {
    tasks: Weak<Tasks<M>>,
    /// The transport, with an empty set of tasks.
    parts: Transport<M>,
}

impl<M: TransportMessage> AbortOnDrop<M> {
    pub(super) fn new(transport: &Transport<M>) -> Self {
        let parts = Transport { tasks: Arc::default(), ..transport.clone() };
        Self { tasks: Arc::downgrade(&transport.tasks), parts }
    }
}

impl<M: TransportMessage> Drop for AbortOnDrop<M> {
    fn drop(&mut self) {
        // `stop` ends the task too, and must still write the queued messages.
        if let Some(tasks) = self.tasks.upgrade().filter(|it| it.running().is_ok()) {
            Transport { tasks, ..self.parts.clone() }.abort();
        }
    }
}
