//! Tests that judge time, or what the machine can bear. Each runs alone (`.config/nextest.toml`); those in other modules run side by
//! side.

mod bench;
mod lag;
mod limits;
mod overload;
mod starts;
mod syncs;
