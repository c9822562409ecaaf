//! `muster top`: a live view of the cluster in the terminal.
//!
//! Two loops poll the cluster: one for data that any node can serve, and one for data that requires a leader, so an
//! election delays only the second. Their results and key presses update the screen state, which is then redrawn.

mod attention;
mod draw;
mod feed;
mod rows;
mod screen;
#[cfg(test)]
mod tests;

use std::io::IsTerminal;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use muster_client::Client;
use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{self, Event};
use tokio::sync::{mpsc, watch};

use crate::exit;
use crate::failure::Failure;
use crate::input::global::{Access, Format, Global};
use feed::{FeedQuery, Update};
use screen::{Action, Screen};

/// The timeout of each request of `muster top`, unless `--timeout` is given. After a timeout, the screen continues to
/// show the previous data.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// The interval at which the thread that reads key presses checks whether it should exit.
const INPUT_POLL_INTERVAL: Duration = Duration::from_millis(100);

const ACTION: &str = "start the live view";

pub(crate) async fn run(access: &Access, global: &Global, every: Duration) -> Result<(), Failure> {
    if global.output == Format::Json {
        let message = "muster top has no JSON output; use `muster stats` or a list command such as `muster queue list`";
        return Err(Failure::usage(ACTION, message));
    }
    if !std::io::stdout().is_terminal() || !std::io::stdin().is_terminal() {
        let message = "standard input and output must be a terminal; in scripts, use `muster stats` or a list command such as `muster queue list`";
        return Err(Failure::usage(ACTION, message));
    }
    let timeout = global.timeout.unwrap_or(CALL_TIMEOUT);
    let client = access.client(timeout)?;
    let failed = |error: std::io::Error| Failure::local(ACTION, format!("terminal error: {error}"), exit::FAILED);
    let mut terminal = ratatui::try_init().map_err(failed)?;
    let client_of = |tenant: &str| {
        let mut access = access.clone();
        access.0.tenant = Some(tenant.to_owned());
        access.client(timeout).ok()
    };
    // The future is boxed because it contains the state of all calls of both polling loops.
    let outcome = Box::pin(show(&mut terminal, client, every, client_of)).await;
    ratatui::try_restore().map_err(failed)?;
    outcome.map_err(failed)
}

/// Runs the live view until the user quits or a shutdown signal arrives. `client_of` creates a client for another
/// tenant.
async fn show(
    terminal: &mut DefaultTerminal,
    client: Client,
    every: Duration,
    client_of: impl Fn(&str) -> Option<Client>,
) -> std::io::Result<()> {
    let (update_sender, mut updates) = mpsc::channel(8);
    let (query_sender, query) = watch::channel(FeedQuery::new(client));
    let mut keys = Keys::listen();
    let feeds = async {
        tokio::join!(
            feed::poll(query.clone(), update_sender.clone(), every, feed::live),
            feed::poll(query.clone(), update_sender.clone(), every, feed::problems),
        )
    };
    let mut screen = Screen::new(query_sender.borrow().client.tenant());
    let event_loop = async {
        loop {
            terminal.draw(|frame| draw::draw(frame, &mut screen))?;
            let action = tokio::select! {
                Some(event) = keys.events.recv() => screen.event(&event?),
                Some(update) = updates.recv() => {
                    screen.apply(update);
                    Action::Nothing
                }
            };
            match action {
                Action::Nothing => {}
                Action::Quit => return Ok(()),
                Action::Fetch { queue, job } => {
                    query_sender.send_modify(|query| (query.queue, query.job) = (queue, job));
                }
                Action::SwitchTenant(tenant) => {
                    if let Some(client) = client_of(&tenant) {
                        screen.switch_tenant(&tenant);
                        query_sender.send_replace(FeedQuery::new(client));
                    }
                }
                Action::Pause { queue, paused } => {
                    let (client, update_sender) = (query_sender.borrow().client.clone(), update_sender.clone());
                    tokio::spawn(async move {
                        let message = feed::pause(&client, &queue, paused).await;
                        // The view may have been closed in the meantime.
                        let _ = update_sender.send(Update::Message(message)).await;
                    });
                    // Trigger a poll, so that the change is shown promptly.
                    query_sender.send_modify(|_| ());
                }
            }
        }
    };
    tokio::select! {
        outcome = event_loop => outcome,
        _ = feeds => Ok(()),
        () = muster_client::shutdown_signal() => Ok(()),
    }
}

/// Terminal input events, read by a dedicated thread that exits when this value is dropped.
struct Keys {
    events: mpsc::Receiver<std::io::Result<Event>>,
    stopped: Arc<AtomicBool>,
}

impl Keys {
    fn listen() -> Self {
        let (typed, events) = mpsc::channel(64);
        let stopped = Arc::new(AtomicBool::new(false));
        let stop = Arc::clone(&stopped);
        std::thread::spawn(move || {
            while !stop.load(Ordering::Relaxed) {
                let event = match event::poll(INPUT_POLL_INTERVAL) {
                    Ok(false) => continue,
                    Ok(true) => event::read(),
                    Err(error) => Err(error),
                };
                let failed = event.is_err();
                if typed.blocking_send(event).is_err() || failed {
                    return;
                }
            }
        });
        Self { events, stopped }
    }
}

impl Drop for Keys {
    fn drop(&mut self) {
        self.stopped.store(true, Ordering::Relaxed);
    }
}
