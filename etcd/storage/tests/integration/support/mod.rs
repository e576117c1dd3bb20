//! What a log must contain after a crash or after damage.

pub(crate) mod disk_model;
pub(crate) mod disk_oracle;
