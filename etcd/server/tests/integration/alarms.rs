//! Alarms, and the recovery from a full database.
