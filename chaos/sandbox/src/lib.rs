//! Tools for test programs that start real servers: the server's binary, namespaces, a directory for each run,
//! file systems whose power can be cut, and [notices](notice) for the test runner.
//!
//! Holds: however a program ends, the kernel ends its processes, unmounts its file systems and frees its loop
//! devices, unless the program is killed while one of its file systems is frozen. Only a directory may remain, and
//! the next run removes it.

mod binary;
pub mod namespaces;
pub mod notice;
pub mod run_dir;
pub mod segment;
pub mod tools;
pub mod volume;

pub use binary::thalweg_binary;
pub use run_dir::RunDir;
pub use volume::{FileSystem, Volume};
