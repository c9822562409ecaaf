//! Adds who paused a queue or kind, and when, to the command's output.

use muster_client::proto::{ListPausesRequest, Pause};
use serde_json::{Value, json};

use crate::commands::Run;
use crate::output::{message, table};

/// Who paused each of a tenant's queues or job kinds, and when.
pub(super) struct Pauses(Vec<Pause>);

impl Pauses {
    /// Fetches who paused each queue or kind, depending on `target`, unless `needed` is false. Errors are ignored,
    /// because release 0.2 does not have the call.
    pub(super) async fn fetch(run: &Run, target: &str, needed: bool) -> Self {
        if !needed {
            return Self(Vec::new());
        }
        let found = run.client.list_pauses(ListPausesRequest {}).await.unwrap_or_default();
        Self(
            found
                .pauses
                .into_iter()
                .filter(|pause| pause.target == target)
                .collect(),
        )
    }

    fn find(&self, name: &str) -> Option<&Pause> {
        self.0.iter().find(|pause| pause.name == name)
    }

    /// Returns who paused the queue or kind `name` and when, such as `by ada, 5m ago`, or an empty string if no pause
    /// is recorded.
    pub(super) fn text(&self, name: &str) -> String {
        let text = |pause: &Pause| match message::optional(&pause.by) {
            Some(by) => format!("by {by}, {}", message::relative(pause.at)),
            None => message::relative(pause.at),
        };
        self.find(name).map_or_default(text)
    }

    /// Appends who paused the queue or kind `name`, and when, to the notes in the last cell of its table row.
    pub(super) fn row(&self, name: &str, mut row: Vec<String>) -> Vec<String> {
        if let (Some(_), Some(notes)) = (self.find(name), row.last_mut()) {
            *notes = table::notes([std::mem::take(notes), format!("paused {}", self.text(name))]);
        }
        row
    }

    pub(super) fn json(&self, name: &str, mut value: Value) -> Value {
        let pause = self.find(name);
        value["paused_by"] = json!(pause.and_then(|pause| message::optional(&pause.by)));
        value["paused_at"] = json!(pause.and_then(|pause| message::instant(pause.at)));
        value
    }
}
