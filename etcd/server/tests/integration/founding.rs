//! Discovery, a separate log, and a new cluster from one survivor.
