//! The lanes of a pipeline.

use crate::transport::MessageClass;

/// The lanes of a pipeline. Each has a queue and a connection.
///
/// A peer may take long to process an append or a proposal, so these two do not delay each other or anything else.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PipelineLane {
    Append,
    Proposal,
    Control,
}

impl PipelineLane {
    pub(crate) const ALL: [Self; 3] = [Self::Append, Self::Proposal, Self::Control];

    /// Returns the lane of a class.
    #[inline]
    pub(crate) const fn of(class: MessageClass) -> Self {
        match class {
            MessageClass::Append => Self::Append,
            MessageClass::Proposal | MessageClass::Other => Self::Proposal,
            _ => Self::Control,
        }
    }
}
