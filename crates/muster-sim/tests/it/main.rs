//! Integration tests of the checkers, recorder and simulator. They share one binary to save link time.

mod bugs;
mod judge;
mod recorder;
mod simulator;
