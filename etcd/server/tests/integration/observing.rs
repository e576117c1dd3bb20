//! Metrics, warnings, and what is served first under overload.
