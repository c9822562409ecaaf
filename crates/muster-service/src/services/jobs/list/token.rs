//! Page tokens, which are opaque to clients and valid for one query only.
//!
//! A token is the hexadecimal form of these big-endian fields: version (1 byte), part (1 byte: 1 for live, 2 for
//! finished), hash of the tenant and filter (8 bytes), two 8-byte numbers, and 24 bytes for each scan of the live jobs.

use std::hash::{DefaultHasher, Hash, Hasher};

use muster_core::{Acceptance, JobFilter, TenantId};
use muster_store::HistoryCursor;

use super::live_scans::{LiveScan, LiveScans};
use crate::errors::Reason;
use crate::errors::Violation;

const VERSION: u8 = 2;
/// The number of hexadecimal digits in the fixed part of a page token. Each recorded scan of the live jobs adds
/// `SCAN_LENGTH` digits.
const LENGTH: usize = 52;
const SCAN_LENGTH: usize = 48;

/// A decoded page token of a job listing: the position at which the next page starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PageToken {
    pub(crate) cursor: PageCursor,
    /// The ranges of live jobs that earlier pages covered, so that a job that has finished since is not listed again.
    pub(crate) scans: LiveScans,
}

/// The position in a [`PageToken`]. A listing returns the live jobs first, then the finished jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PageCursor {
    /// The listing continues with the live jobs that were accepted before this position. `None` is the start of the
    /// list.
    Live(Option<Acceptance>),
    /// The listing continues with the finished jobs after this cursor.
    Ended(HistoryCursor),
}

impl From<PageCursor> for PageToken {
    fn from(place: PageCursor) -> Self {
        let scans = LiveScans::default();
        Self { cursor: place, scans }
    }
}

/// The position before the first live job.
const FIRST: Acceptance = Acceptance {
    at: u64::MAX,
    sequence: u64::MAX,
};

/// The position before the first finished job.
pub(crate) const BEGIN: HistoryCursor = HistoryCursor {
    ended_index: u64::MAX,
    sequence: u64::MAX,
};

/// Hashes the tenant and filter of a job listing, so that its page tokens cannot be used with another query. The hash
/// need not be secret, because a token reveals nothing that the query itself would not.
pub(crate) fn query(tenant: TenantId, filter: &JobFilter) -> u64 {
    let mut hasher = DefaultHasher::new();
    (tenant, &filter.queue, &filter.kind, &filter.states).hash(&mut hasher);
    (&filter.tag, &filter.correlation, filter.ended_from, filter.ended_before).hash(&mut hasher);
    (
        filter.group,
        filter.unrevived,
        filter.batch,
        filter.parent,
        filter.origin,
    )
        .hash(&mut hasher);
    // Hashed only when set, so that the tokens of release 0.2 stay valid during an upgrade.
    if filter.idempotency_key.is_some() || filter.unique_key.is_some() || filter.id_suffix.is_some() {
        (&filter.idempotency_key, &filter.unique_key, filter.id_suffix).hash(&mut hasher);
    }
    if filter.unread_signals {
        filter.unread_signals.hash(&mut hasher);
    }
    hasher.finish()
}

pub(crate) fn text(query: u64, token: &PageToken) -> String {
    use std::fmt::Write as _;
    let (part, high, low) = match token.cursor {
        PageCursor::Live(before) => {
            let Acceptance { at, sequence } = before.unwrap_or(FIRST);
            (1, at, sequence)
        }
        PageCursor::Ended(cursor) => (2, cursor.ended_index, cursor.sequence),
    };
    let mut text = String::with_capacity(LENGTH + SCAN_LENGTH * token.scans.all().len());
    // Writing to a string cannot fail.
    let _ = write!(text, "{VERSION:02x}{part:02x}{query:016x}{high:016x}{low:016x}");
    for LiveScan { down_to, at } in token.scans.all() {
        let _ = write!(text, "{:016x}{:016x}{at:016x}", down_to.at, down_to.sequence);
    }
    text
}

pub(crate) fn parse(text: &str, query: u64) -> Result<PageToken, Violation> {
    let invalid = || {
        let allowed = "the next_page_token of the previous page, with the same tenant and filters";
        Violation::new(
            Reason::PageTokenInvalid,
            "page_token",
            crate::validate::shown(text),
            allowed,
        )
    };
    let digits = text.bytes().all(|byte| byte.is_ascii_hexdigit());
    if !digits || text.len() < LENGTH || !(text.len() - LENGTH).is_multiple_of(SCAN_LENGTH) {
        return Err(invalid());
    }
    let number =
        |from: usize, digits: usize| u64::from_str_radix(&text[from..from + digits], 16).map_err(|_| invalid());
    if number(0, 2)? != u64::from(VERSION) || number(4, 16)? != query {
        return Err(invalid());
    }
    let accepted = |from| {
        let (at, sequence) = (number(from, 16)?, number(from + 16, 16)?);
        Ok::<_, Violation>(Acceptance { at, sequence })
    };
    let first = accepted(20)?;
    let place = match number(2, 2)? {
        1 => PageCursor::Live(Some(first).filter(|first| *first != FIRST)),
        2 => PageCursor::Ended(HistoryCursor {
            ended_index: first.at,
            sequence: first.sequence,
        }),
        _ => return Err(invalid()),
    };
    let scans = (LENGTH..text.len()).step_by(SCAN_LENGTH).map(|from| {
        Ok::<_, Violation>(LiveScan {
            down_to: accepted(from)?,
            at: number(from + 32, 16)?,
        })
    });
    let scans = scans.collect::<Result<Vec<_>, _>>()?.into();
    Ok(PageToken { cursor: place, scans })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_round_trip_only_for_same_query() {
        let tenant = TenantId(3);
        let mine = query(tenant, &JobFilter::default());
        let other = query(
            tenant,
            &JobFilter {
                queue: Some("mail".into()),
                ..JobFilter::default()
            },
        );
        let accepted = |at| Acceptance { at, sequence: 77 };
        let cursor = HistoryCursor {
            ended_index: 5,
            sequence: 6,
        };
        let scan = |at| LiveScan {
            down_to: accepted(at),
            at,
        };
        for (place, scans) in [
            (PageCursor::Live(None), vec![]),
            (PageCursor::Live(Some(accepted(5))), vec![scan(9)]),
            (PageCursor::Ended(BEGIN), vec![scan(9), scan(8)]),
            (PageCursor::Ended(cursor), vec![]),
        ] {
            let token = PageToken {
                cursor: place,
                scans: scans.into(),
            };
            let text = text(mine, &token);
            assert_eq!(parse(&text, mine), Ok(token));
            assert!(parse(&text, other).is_err());
            assert!(parse(&text[1..], mine).is_err());
        }
        for bad in ["", "7", "zz", &"0".repeat(52), &"é".repeat(26)] {
            assert_eq!(
                parse(bad, mine).expect_err("not a token").reason,
                Reason::PageTokenInvalid,
                "{bad}"
            );
        }
    }
}
