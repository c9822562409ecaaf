//! Judge, recorder and simulator, in one program: each more would have to be linked.

mod bugs;
mod judge;
mod recorder;
mod simulator;
