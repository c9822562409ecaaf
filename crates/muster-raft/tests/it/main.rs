//! Integration tests of the consensus layer. They share one binary to save compile and link time.

mod alone;
mod common;
