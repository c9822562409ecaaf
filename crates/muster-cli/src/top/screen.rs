//! The state of the screen and the handling of key presses.

use std::collections::BTreeMap;
use std::time::SystemTime;

use muster_client::{ClusterStatus, JobId, JobInfo, Stats};
use ratatui::crossterm::event::{Event, KeyCode, KeyEvent, KeyEventKind, KeyModifiers};
use tokio::time::Instant;

use super::attention::{self, Trouble};
use super::feed::{Got, Live, Troubles, Update};
use super::rows::{self, Item, Tab};
use crate::output::human;
use crate::views::jobs;

/// The action to take after a key press.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Act {
    Nothing,
    Leave,
    /// Fetch the jobs of a queue and the details of a job.
    Look {
        queue: Option<String>,
        job: Option<JobId>,
    },
    /// Switch to another tenant.
    Enter(String),
    Pause {
        queue: String,
        paused: bool,
    },
}

/// The sort column and selection of a table, which are preserved when the user switches tabs.
#[derive(Clone, Debug, Default)]
struct TablePosition {
    sort: usize,
    /// The id of the selected row, so that the selection follows the row when the order changes.
    chosen: Option<String>,
}

/// The detail page of one job.
pub(super) struct Page {
    pub(super) job: JobId,
    pub(super) text: String,
    pub(super) scrolled: u16,
}

pub(super) struct Screen {
    pub(super) tenant: String,
    pub(super) tab: Tab,
    places: [TablePosition; Tab::ALL.len()],
    /// The rows of each table, in the order of [`Tab::ALL`].
    items: [Vec<Item>; Tab::ALL.len()],
    /// The queue whose jobs are shown.
    pub(super) queue: Option<String>,
    pub(super) status: Option<ClusterStatus>,
    pub(super) stats: Stats,
    nodes: Vec<Trouble>,
    tenants: Vec<Trouble>,
    dead: Vec<Trouble>,
    stuck: Vec<Trouble>,
    queues: Vec<muster_client::QueueInfo>,
    kinds: Vec<muster_client::KindInfo>,
    pub(super) page: Option<Page>,
    /// The queue to pause or resume if the user confirms.
    pub(super) asked: Option<(String, bool)>,
    pub(super) said: String,
    /// The time since which some requests have been failing, and the error.
    pub(super) silent: Option<(Instant, String)>,
    /// The time of the previous poll, and each tenant's count of finished jobs at that time.
    ended: Option<(Instant, BTreeMap<String, u64>)>,
    /// The number of table rows that fitted on the screen in the last draw.
    pub(super) lines: usize,
}

impl Screen {
    pub(super) fn new(tenant: &str) -> Self {
        let places = Tab::ALL.map(|tab| TablePosition {
            sort: tab.first_sort(),
            chosen: None,
        });
        Self {
            tenant: tenant.to_owned(),
            tab: Tab::Queues,
            places,
            items: Default::default(),
            queue: None,
            status: None,
            stats: Stats::default(),
            nodes: Vec::new(),
            tenants: Vec::new(),
            dead: Vec::new(),
            stuck: Vec::new(),
            queues: Vec::new(),
            kinds: Vec::new(),
            page: None,
            asked: None,
            said: String::new(),
            silent: None,
            ended: None,
            lines: 1,
        }
    }

    /// Resets the screen for another tenant.
    pub(super) fn enter(&mut self, tenant: &str) {
        let (status, ended) = (self.status.take(), self.ended.take());
        *self = Self::new(tenant);
        (self.status, self.ended) = (status, ended);
    }

    /// Returns the problems that need attention, most severe first.
    pub(super) fn troubles(&self) -> Vec<Trouble> {
        let mut all = self.nodes.clone();
        all.extend(self.tenants.iter().chain(&self.dead).chain(&self.stuck).cloned());
        all.extend(attention::of_pauses(&self.queues, &self.kinds));
        all.sort_by_key(|trouble| !trouble.bad);
        all
    }

    pub(super) fn sort(&self) -> usize {
        self.places[self.tab as usize].sort
    }

    /// Returns the sorted rows of the current table.
    pub(super) fn items(&self) -> &[Item] {
        &self.items[self.tab as usize]
    }

    /// Returns the index of the selected row. This is the first row unless the user has selected another that still
    /// exists.
    pub(super) fn chosen(&self) -> usize {
        let chosen = self.places[self.tab as usize].chosen.as_ref();
        let at = self.items().iter().position(|item| Some(&item.id) == chosen);
        at.unwrap_or_default()
    }

    fn chosen_id(&self) -> Option<String> {
        self.items().get(self.chosen()).map(|item| item.id.clone())
    }

    fn put(&mut self, tab: Tab, mut items: Vec<Item>) {
        let sort = self.places[tab as usize].sort;
        items.sort_by(|one, other| one.compare(other, sort));
        self.items[tab as usize] = items;
    }

    pub(super) fn take(&mut self, update: Update) {
        match update {
            // Ignore late responses for a tenant that is no longer selected.
            Update::Live(live) if live.tenant == self.tenant => self.take_live(*live),
            Update::Troubles(troubles) if troubles.tenant == self.tenant => self.take_troubles(*troubles),
            Update::Live(_) | Update::Troubles(_) => {}
            Update::Said(said) => self.said = said,
        }
    }

    fn take_live(&mut self, live: Live) {
        let (now, mut failed) = (SystemTime::now(), None);
        if let Some(status) = kept(live.status, &mut failed) {
            self.nodes = attention::of_nodes(&status);
            self.status = Some(status);
        }
        if let Some(queues) = kept(live.queues, &mut failed) {
            self.put(Tab::Queues, queues.iter().map(rows::queue).collect());
            self.queues = queues;
        }
        if let Some(jobs) = kept(live.jobs, &mut failed).filter(|_| live.queue == self.queue) {
            self.put(Tab::Jobs, jobs.iter().map(|job| rows::job(job, now)).collect());
        }
        if let Some(workers) = kept(live.workers, &mut failed) {
            self.put(
                Tab::Workers,
                workers.iter().map(|worker| rows::worker(worker, now)).collect(),
            );
        }
        if let Some(tenants) = kept(live.tenants, &mut failed) {
            self.tenants = attention::of_tenants(&tenants, &self.tenant);
            let ended = tenants.iter().map(|tenant| (tenant.name.clone(), rows::ended(tenant)));
            let ended: BTreeMap<String, u64> = ended.collect();
            let before = self.ended.take();
            let per_second = |name: &str| {
                let (at, before) = before.as_ref()?;
                let millis = live.at.duration_since(*at).as_millis().max(1);
                let more = ended.get(name)?.saturating_sub(*before.get(name)?);
                u64::try_from(u128::from(more) * 10_000 / millis).ok()
            };
            let items = tenants
                .iter()
                .map(|tenant| rows::tenant(tenant, per_second(&tenant.name)));
            let items = items.collect();
            self.put(Tab::Tenants, items);
            self.ended = Some((live.at, ended));
        }
        if let Some(stats) = kept(live.stats, &mut failed) {
            self.stats = stats;
        }
        if let (Some(page), Some((job, found))) = (&mut self.page, live.job)
            && page.job == job
        {
            page.text = found.map_or_else(|error| error.to_string(), |job: JobInfo| jobs::page(&job, now));
        }
        self.silent = failed.map(|why| (self.silent.take().map_or(live.at, |(since, _)| since), why));
    }

    fn take_troubles(&mut self, troubles: Troubles) {
        // On an error, keep the previous data. The other feed reports the failure.
        let mut failed = None;
        if let Some(groups) = kept(troubles.dead, &mut failed) {
            self.dead = attention::of_dead(&groups).collect();
        }
        if let Some(groups) = kept(troubles.unroutable, &mut failed) {
            self.stuck = attention::of_unroutable(&groups).collect();
        }
        if let Some(kinds) = kept(troubles.kinds, &mut failed) {
            self.kinds = kinds;
        }
    }

    pub(super) fn event(&mut self, event: &Event) -> Act {
        match event {
            Event::Key(key) if key.kind != KeyEventKind::Release => self.key(*key),
            _ => Act::Nothing,
        }
    }

    fn key(&mut self, key: KeyEvent) -> Act {
        self.said.clear();
        if key.modifiers.contains(KeyModifiers::CONTROL) {
            return if key.code == KeyCode::Char('c') {
                Act::Leave
            } else {
                Act::Nothing
            };
        }
        if let Some((queue, paused)) = self.asked.take() {
            return match key.code {
                KeyCode::Char('y') => Act::Pause { queue, paused },
                _ => Act::Nothing,
            };
        }
        if self.page.is_some() {
            return self.key_on_page(key.code);
        }
        match key.code {
            KeyCode::Esc if self.queue.is_some() => return self.show_jobs_of(None),
            KeyCode::Esc | KeyCode::Char('q') => return Act::Leave,
            KeyCode::Tab | KeyCode::Right => self.turn(1),
            KeyCode::BackTab | KeyCode::Left => self.turn(Tab::ALL.len() - 1),
            KeyCode::Char(digit @ '1'..='4') => self.tab = Tab::ALL[digit as usize - '1' as usize],
            KeyCode::Down | KeyCode::Char('j') => self.choose(self.chosen() + 1),
            KeyCode::Up | KeyCode::Char('k') => self.choose(self.chosen().saturating_sub(1)),
            KeyCode::PageDown => self.choose(self.chosen() + self.lines),
            KeyCode::PageUp => self.choose(self.chosen().saturating_sub(self.lines)),
            KeyCode::Home => self.choose(0),
            KeyCode::End => self.choose(usize::MAX),
            KeyCode::Char('s') => self.sort_by(1),
            KeyCode::Char('S') => self.sort_by(self.tab.columns().len() - 1),
            KeyCode::Char('p') if self.tab == Tab::Queues => self.ask(),
            KeyCode::Enter => return self.open(),
            _ => {}
        }
        Act::Nothing
    }

    fn key_on_page(&mut self, code: KeyCode) -> Act {
        let Some(page) = &mut self.page else {
            return Act::Nothing;
        };
        let last = u16::try_from(page.text.lines().count().saturating_sub(1)).unwrap_or(u16::MAX);
        let step = u16::try_from(self.lines).unwrap_or(u16::MAX);
        let to = match code {
            KeyCode::Esc | KeyCode::Char('q') | KeyCode::Enter => {
                self.page = None;
                return self.look();
            }
            KeyCode::Down | KeyCode::Char('j') => page.scrolled.saturating_add(1),
            KeyCode::Up | KeyCode::Char('k') => page.scrolled.saturating_sub(1),
            KeyCode::PageDown => page.scrolled.saturating_add(step),
            KeyCode::PageUp => page.scrolled.saturating_sub(step),
            KeyCode::Home => 0,
            KeyCode::End => last,
            _ => return Act::Nothing,
        };
        page.scrolled = to.min(last);
        Act::Nothing
    }

    fn turn(&mut self, by: usize) {
        self.tab = Tab::ALL[(self.tab as usize + by) % Tab::ALL.len()];
    }

    fn choose(&mut self, line: usize) {
        let last = self.items().len().saturating_sub(1);
        let chosen = self.items().get(line.min(last)).map(|item| item.id.clone());
        self.places[self.tab as usize].chosen = chosen;
    }

    fn sort_by(&mut self, further: usize) {
        let place = &mut self.places[self.tab as usize];
        place.sort = (place.sort + further) % self.tab.columns().len();
        let items = std::mem::take(&mut self.items[self.tab as usize]);
        self.put(self.tab, items);
    }

    fn ask(&mut self) {
        if let Some(item) = self.items().get(self.chosen()) {
            self.asked = Some((item.id.clone(), !item.halted));
        }
    }

    fn open(&mut self) -> Act {
        let Some(id) = self.chosen_id() else {
            return Act::Nothing;
        };
        match self.tab {
            Tab::Queues => self.show_jobs_of(Some(id)),
            Tab::Jobs => {
                let Ok(job) = id.parse::<JobId>() else {
                    return Act::Nothing;
                };
                self.page = Some(Page {
                    job,
                    text: "Loading …".to_owned(),
                    scrolled: 0,
                });
                self.look()
            }
            Tab::Workers => Act::Nothing,
            Tab::Tenants => Act::Enter(id),
        }
    }

    fn show_jobs_of(&mut self, queue: Option<String>) -> Act {
        self.tab = if queue.is_some() { Tab::Jobs } else { Tab::Queues };
        self.queue = queue;
        self.items[Tab::Jobs as usize].clear();
        self.look()
    }

    fn look(&self) -> Act {
        Act::Look {
            queue: self.queue.clone(),
            job: self.page.as_ref().map(|page| page.job),
        }
    }

    /// Returns the text of the status line.
    pub(super) fn footer(&self) -> String {
        if let Some((queue, paused)) = &self.asked {
            let what = if *paused { "Pause" } else { "Resume" };
            return format!("{what} queue {queue}? Press y to confirm or any other key to cancel");
        }
        if !self.said.is_empty() {
            return self.said.clone();
        }
        if let Some((since, why)) = &self.silent {
            return format!("some data is {} old: {why}", human::duration(since.elapsed()));
        }
        let keys = match (&self.page, self.tab) {
            (Some(_), _) => "esc back  ↑↓ scroll",
            (None, Tab::Queues) => "q quit  tab next table  ↑↓ select  s sort  enter show jobs  p pause or resume",
            (None, Tab::Jobs) => "q quit  tab next table  ↑↓ select  s sort  enter show job",
            (None, Tab::Workers) => "q quit  tab next table  ↑↓ select  s sort",
            (None, Tab::Tenants) => "q quit  tab next table  ↑↓ select  s sort  enter switch tenant",
        };
        keys.to_owned()
    }
}

/// Returns the value of a successful response. Otherwise records the error in `failed`, unless it already holds an
/// earlier one.
fn kept<T>(answer: Got<T>, failed: &mut Option<String>) -> Option<T> {
    match answer {
        Ok(value) => Some(value),
        Err(error) => {
            failed.get_or_insert_with(|| error.to_string());
            None
        }
    }
}
