//! Integration tests of the consensus layer. They share one binary to save compile and link time.

mod bootstrap;
mod cluster;
mod common;
mod floods;
mod membership;
mod overload;
mod paging;
mod reads;
mod refill;
mod slow;
mod status;
mod tls;
mod transfer;
