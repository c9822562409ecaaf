//! Tests of the whole node, with fake and real consensus.

mod clocks;
mod crash;
mod drain;
mod http;
mod https;
mod lifecycle;
mod local;
mod outage;
mod real;
mod resume;
mod silence;
