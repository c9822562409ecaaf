//! Records the panics of the harness itself. Tokio catches a task's panic, so a run could otherwise lose one of its
//! clients, workers or checks and still pass.

use std::sync::{Mutex, Once, PoisonError};

static PANICS: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Starts to record the panics of all threads and tasks of this process. They are still printed as usual.
pub(super) fn start_recording() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            let message = format!("the harness {panic}");
            PANICS.lock().unwrap_or_else(PoisonError::into_inner).push(message);
            print(panic);
        }));
    });
}

/// Removes the recorded panics, and returns their locations and messages.
pub(super) fn take() -> Vec<String> {
    std::mem::take(&mut PANICS.lock().unwrap_or_else(PoisonError::into_inner))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn panic_of_a_task_is_reported_once() {
        // A failpoint campaign starts the recording for each of its clusters.
        start_recording();
        start_recording();
        tokio::spawn(async { panic!("a failing check") }).await.unwrap_err();
        let is_expected = |panic: &&String| panic.contains(file!()) && panic.ends_with("a failing check");
        assert_eq!(take().iter().filter(is_expected).count(), 1);
        assert_eq!(take().iter().filter(is_expected).count(), 0);
    }
}
