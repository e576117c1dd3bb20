//! Compactions that the member starts by itself.
