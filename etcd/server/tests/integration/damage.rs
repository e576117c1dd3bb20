//! A member whose data is damaged.
