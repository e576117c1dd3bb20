//! The runbooks of docs/operating.md.
