//! The stored form of defaults, and how they are applied to a job.

use serde::{Deserialize, Serialize};

use crate::jobs::job::{Backoff, JobOptions, JobSpec, Priority};
use crate::protocol::ids::{Millis, Name, TenantId};
use crate::tenants::limit::LimitLevel;
use crate::unique::{OnConflict, Until};

/// Some of the options that can have defaults.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OptionSet(u32);

macro_rules! options {
    ($($name:ident $field:ident $bit:literal;)+) => {
        impl OptionSet {
            /// None of them.
            pub const NONE: Self = Self(0);
            $(
                #[allow(missing_docs, reason = "named as the option")]
                pub const $name: Self = Self(1 << $bit);
            )+

            /// All of them with their names, as the proto has them.
            pub const ALL: &[(&str, Self)] = &[$((stringify!($field), Self::$name),)+];
        }

        impl JobDefaults {
            /// These, and `others` where there are none.
            #[must_use]
            pub fn or(self, others: Self) -> Self {
                Self { $($field: self.$field.or(others.$field),)+ }
            }

            /// Without what is cleared, and with what is set.
            pub(super) fn changed(mut self, clear: OptionSet, set: &Self) -> Self {
                let none = Self::default();
                $(
                    if set.$field != none.$field {
                        self.$field.clone_from(&set.$field);
                    } else if clear.has(OptionSet::$name) {
                        self.$field = none.$field;
                    }
                )+
                self
            }
        }
    };
}

// The numbers are stored.
options! {
    MAX_ATTEMPTS max_attempts 0;
    MAX_CRASHES max_crashes 1;
    BACKOFF backoff 2;
    ATTEMPT_TIMEOUT attempt_timeout 3;
    EXPIRES_IN expires_in 4;
    PRIORITY priority 5;
    SLOTS slots 6;
    REQUIRED_LABELS required_labels 7;
    PREFERRED_LABELS preferred_labels 8;
    UNIQUE_UNTIL unique_until 9;
    ON_CONFLICT on_conflict 10;
    HEARTBEAT_TIMEOUT heartbeat_timeout 11;
    DEADLINE deadline 12;
}

impl OptionSet {
    /// Whether these are among them.
    pub fn has(self, others: Self) -> bool {
        self.0 & others.0 == others.0
    }

    /// With these, if `given`.
    #[must_use]
    pub fn with(self, others: Self, given: bool) -> Self {
        if given { Self(self.0 | others.0) } else { self }
    }

    /// The options of a job whose values are the built-in ones. Labels are not among them: those of defaults are added to its own.
    fn built_in(spec: &JobSpec) -> Self {
        let (own, built_in) = (&*spec.options, JobOptions::default());
        let unique = spec.unique();
        Self::NONE
            .with(Self::MAX_ATTEMPTS, own.max_attempts == built_in.max_attempts)
            .with(Self::MAX_CRASHES, own.max_crashes == built_in.max_crashes)
            .with(Self::BACKOFF, own.backoff == built_in.backoff)
            .with(Self::ATTEMPT_TIMEOUT, own.attempt_timeout == built_in.attempt_timeout)
            .with(Self::EXPIRES_IN, own.expires_in == built_in.expires_in)
            .with(Self::PRIORITY, spec.priority == Priority::default())
            .with(Self::SLOTS, own.slots == built_in.slots)
            .with(
                Self::UNIQUE_UNTIL,
                unique.is_some_and(|own| own.until == Until::default()),
            )
            .with(
                Self::ON_CONFLICT,
                unique.is_some_and(|own| own.on_conflict == OnConflict::default()),
            )
    }
}

impl JobSpec {
    /// Says which options its caller gave. Only those with built-in values are noted: others speak for themselves.
    pub fn name_options(&mut self, given: OptionSet) {
        let named = OptionSet(OptionSet::built_in(self).0 & given.0);
        if named != OptionSet::NONE {
            self.extras.get_or_insert_default().named = named;
        }
    }

    /// The options that it leaves to its kind and queue.
    pub fn open_options(&self) -> OptionSet {
        let named = self.extras.as_ref().map_or(OptionSet::NONE, |extras| extras.named);
        OptionSet(OptionSet::built_in(self).0 & !named.0)
    }
}

/// Options for jobs that leave them open. `None`, or no labels: no default here.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobDefaults {
    /// Failures and timeouts allowed.
    pub max_attempts: Option<u32>,
    /// Attempts that may end with a vanished worker.
    pub max_crashes: Option<u32>,
    /// Wait between attempts.
    pub backoff: Option<Backoff>,
    /// Longest run of one attempt.
    pub attempt_timeout: Option<Millis>,
    /// A job never started within this time of its availability expires.
    pub expires_in: Option<Millis>,
    /// Urgency.
    pub priority: Option<Priority>,
    /// Slots of its worker that an attempt takes.
    pub slots: Option<u32>,
    /// Labels that its worker must carry, sorted by key: besides the job's own, which count if both have a key.
    pub required_labels: Vec<(Name, Name)>,
    /// The same of labels that its worker had better carry.
    pub preferred_labels: Vec<(Name, Name)>,
    /// How long it holds its unique key, if it has one.
    pub unique_until: Option<Until>,
    /// What becomes of it if another job holds that.
    pub on_conflict: Option<OnConflict>,
    /// Longest silence of an attempt.
    pub heartbeat_timeout: Option<Millis>,
    /// Longest life, from the acceptance.
    pub deadline: Option<Millis>,
}

impl JobDefaults {
    /// Puts them into a job where it leaves its options open.
    pub(super) fn give(&self, spec: &mut JobSpec) {
        fn put<T: Clone>(is_open: bool, default: Option<&T>, option: &mut T) {
            if let Some(default) = default.filter(|_| is_open) {
                option.clone_from(default);
            }
        }
        let open = spec.open_options();
        let is_open = |option| open.has(option);
        let mut options = (*spec.options).clone();
        put(
            is_open(OptionSet::MAX_ATTEMPTS),
            self.max_attempts.as_ref(),
            &mut options.max_attempts,
        );
        put(
            is_open(OptionSet::MAX_CRASHES),
            self.max_crashes.as_ref(),
            &mut options.max_crashes,
        );
        put(is_open(OptionSet::BACKOFF), self.backoff.as_ref(), &mut options.backoff);
        let timeout = self.attempt_timeout.as_ref();
        put(
            is_open(OptionSet::ATTEMPT_TIMEOUT),
            timeout,
            &mut options.attempt_timeout,
        );
        put(
            is_open(OptionSet::EXPIRES_IN),
            self.expires_in.as_ref(),
            &mut options.expires_in,
        );
        put(is_open(OptionSet::SLOTS), self.slots.as_ref(), &mut options.slots);
        options.required_labels = options.required_labels.or(self.required_labels.clone());
        options.preferred_labels = options.preferred_labels.or(self.preferred_labels.clone());
        // Most jobs share their options with others.
        if options != *spec.options {
            spec.options = options.into();
        }
        put(is_open(OptionSet::PRIORITY), self.priority.as_ref(), &mut spec.priority);
        // No job can say "none" of these, so 0 leaves them open.
        if let Some(time) = self.heartbeat_timeout.filter(|_| spec.heartbeat_timeout() == 0) {
            spec.extras.get_or_insert_default().heartbeat_timeout = time;
        }
        if let Some(time) = self.deadline.filter(|_| spec.deadline() == 0) {
            spec.extras.get_or_insert_default().deadline = time;
        }
        if let Some(unique) = spec.extras.as_mut().and_then(|extras| extras.unique.as_mut()) {
            put(
                is_open(OptionSet::UNIQUE_UNTIL),
                self.unique_until.as_ref(),
                &mut unique.until,
            );
            put(
                is_open(OptionSet::ON_CONFLICT),
                self.on_conflict.as_ref(),
                &mut unique.on_conflict,
            );
        }
    }
}

/// Labels, sorted by key.
trait Labels {
    /// These, and of `others` those with keys that are not here.
    fn or(self, others: Self) -> Self;
}

impl Labels for Vec<(Name, Name)> {
    fn or(mut self, others: Self) -> Self {
        if self.is_empty() {
            return others;
        }
        let own = self.len();
        for (key, value) in others {
            if self[..own].iter().all(|(known, _)| *known != key) {
                self.push((key, value));
            }
        }
        self.sort_unstable();
        self
    }
}

/// The defaults of a queue or kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DefaultsRow {
    /// Owner.
    pub tenant: TenantId,
    /// [`LimitLevel::Queue`] or [`LimitLevel::Kind`].
    pub level: LimitLevel,
    /// The queue or kind.
    pub name: Name,
    /// What its jobs get.
    pub defaults: JobDefaults,
}
