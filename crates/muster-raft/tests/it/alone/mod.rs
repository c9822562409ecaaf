//! These clusters elect another leader if a node stalls for less than a second, so no other suite runs at the same time.

mod bootstrap;
mod cluster;
mod floods;
mod membership;
mod overload;
mod paging;
mod reads;
mod refill;
mod slow;
mod status;
pub mod tls;
mod transfer;
