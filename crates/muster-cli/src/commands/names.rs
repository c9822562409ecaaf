//! Warns about queue and kind names that may be mistyped. Any name is valid, so `queue pause Mail` succeeds without pausing `mail`.

use muster_client::{LimitLevel, ListJobs};

use crate::commands::Run;
use crate::input::global::Format;

/// The maximum number of existing names to suggest for a queue or kind name that may be mistyped.
const SUGGESTIONS_MAX: usize = 3;

/// Warns that a queue or kind has no live jobs and suggests similar names, in case the user mistyped the name.
pub(super) async fn warn_if_unused(run: &Run, level: LimitLevel, name: &str) {
    if run.output.format == Format::Json {
        return;
    }
    let mut live = name_filter(level, name);
    live.states = crate::commands::jobs::live(Vec::new());
    live.page_size = 1;
    // The setting is already stored, so a failure of this lookup does not matter.
    let Ok(page) = run.client.list(&live).await else { return };
    if page.jobs.is_empty() && page.next.is_none() {
        let similar = similar(name, &known(run, level).await);
        run.output
            .remark(&format!("{level} {name} currently has no jobs{similar}"));
    }
}

/// Suggests similar queue and kind names after a filtered search has found nothing.
pub(super) async fn suggest_similar(run: &Run, filter: &ListJobs) {
    if run.output.format == Format::Json {
        return;
    }
    for (level, name) in [(LimitLevel::Queue, &filter.queue), (LimitLevel::Kind, &filter.kind)] {
        let Some(name) = name else { continue };
        let similar = similar(name, &known(run, level).await);
        if !similar.is_empty() {
            run.output
                .remark(&format!("{level} {name} has no matching jobs{similar}"));
        }
    }
}

fn name_filter(level: LimitLevel, name: &str) -> ListJobs {
    let name = Some(name.to_owned());
    match level {
        LimitLevel::Queue => ListJobs {
            queue: name,
            ..ListJobs::default()
        },
        _ => ListJobs {
            kind: name,
            ..ListJobs::default()
        },
    }
}

/// Returns the names of the tenant's queues if `level` is `Queue`, and otherwise the names of its job kinds.
async fn known(run: &Run, level: LimitLevel) -> Vec<String> {
    if level == LimitLevel::Queue {
        let queues = run.client.queues().await.unwrap_or_default();
        return queues.into_iter().map(|queue| queue.name).collect();
    }
    let kinds = run.client.kinds().await.unwrap_or_default();
    kinds.into_iter().map(|kind| kind.name).collect()
}

/// Returns a message suffix that lists the `known` names that resemble `name`, such as `; similar names: mail, mails`,
/// or an empty string if there are none.
fn similar(name: &str, known: &[String]) -> String {
    let plain = |name: &str| name.to_lowercase().replace(['-', '_', '.'], "");
    let wanted = plain(name);
    // Allow one edit per four characters, and at least one.
    let distance_max = (wanted.chars().count() / 4).max(1);
    let mut found: Vec<_> = known
        .iter()
        .filter(|other| *other != name)
        .map(|other| (strsim::osa_distance(&wanted, &plain(other)), other.as_str()))
        .filter(|(distance, _)| *distance <= distance_max)
        .collect();
    found.sort_unstable();
    if found.is_empty() {
        return String::new();
    }
    let names: Vec<_> = found
        .into_iter()
        .take(SUGGESTIONS_MAX)
        .map(|(_, other)| other)
        .collect();
    format!("; similar names: {}", names.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggests_names_for_typos() {
        let known = ["mail", "send-email", "imports", "a", "reports-eu"].map(str::to_owned);
        let check = |name: &str, expected: &str| assert_eq!(similar(name, &known), expected, "{name:?}");
        check("Mail", "; similar names: mail");
        check("mial", "; similar names: mail");
        check("send_email", "; similar names: send-email");
        check("sendmail", "; similar names: send-email");
        check("import", "; similar names: imports");
        check("reports", "");
        check("mail", "");
        check("billing", "");
    }
}
