//! The stored form of default job options, and how they are applied to a job.

use serde::{Deserialize, Serialize};

use crate::jobs::job::{Backoff, JobOptions, JobSpec, Priority};
use crate::protocol::ids::{Millis, Name, TenantId};
use crate::tenants::limit::LimitLevel;
use crate::unique::{OnConflict, Until};

/// A set of the job options that can have defaults.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OptionSet(u32);

macro_rules! options {
    ($($name:ident $field:ident $bit:literal;)+) => {
        impl OptionSet {
            /// The empty set.
            pub const NONE: Self = Self(0);
            $(
                #[allow(missing_docs, reason = "named as the option")]
                pub const $name: Self = Self(1 << $bit);
            )+

            /// Every job option that can have a default, with its field name in the Protobuf definition.
            pub const ALL: &[(&str, Self)] = &[$((stringify!($field), Self::$name),)+];
        }

        impl JobDefaults {
            /// Returns these defaults, with missing values taken from `others`.
            #[must_use]
            pub fn or(self, others: Self) -> Self {
                Self { $($field: self.$field.or(others.$field),)+ }
            }

            /// Returns these defaults with the options in `clear` removed and the values in `set` applied.
            pub(crate) fn changed(mut self, clear: OptionSet, set: &Self) -> Self {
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

// The bit numbers are persisted and must not change.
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
    RETAIN_STEPS retain_steps 13;
    FAIL_ON_TIMEOUT fail_on_timeout 14;
}

impl OptionSet {
    /// Returns whether the set contains all options in `others`.
    pub fn has(self, others: Self) -> bool {
        self.0 & others.0 == others.0
    }

    /// Returns the set with `others` added if `given` is true.
    #[must_use]
    pub fn with(self, others: Self, given: bool) -> Self {
        if given { Self(self.0 | others.0) } else { self }
    }

    /// Returns the options for which the job has the built-in value. Labels are never included, because default labels
    /// are added to the job's own.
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
            .with(Self::FAIL_ON_TIMEOUT, !own.fail_on_timeout)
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
    /// Records which options the caller specified explicitly. Only options with the built-in value are recorded,
    /// because any other value must be explicit.
    pub fn mark_explicit_options(&mut self, given: OptionSet) {
        let named = OptionSet(OptionSet::built_in(self).0 & given.0);
        if named != OptionSet::NONE {
            self.extras.get_or_insert_default().named = named;
        }
    }

    /// Returns the options that the job leaves unspecified, and that therefore come from the defaults of its kind and
    /// queue.
    pub fn unspecified_options(&self) -> OptionSet {
        let named = self.extras.as_ref().map_or(OptionSet::NONE, |extras| extras.named);
        OptionSet(OptionSet::built_in(self).0 & !named.0)
    }
}

/// Default values for the options that a job leaves unspecified. `None` or an empty list of labels means no default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobDefaults {
    /// The maximum number of attempts that may fail or time out.
    pub max_attempts: Option<u32>,
    /// The maximum number of attempts that may end because the worker disappeared.
    pub max_crashes: Option<u32>,
    /// The delay between attempts.
    pub backoff: Option<Backoff>,
    /// The maximum duration of one attempt.
    pub attempt_timeout: Option<Millis>,
    /// The time after becoming available at which a job expires if it has never started.
    pub expires_in: Option<Millis>,
    /// The default priority of a job.
    pub priority: Option<Priority>,
    /// The number of worker slots that an attempt takes.
    pub slots: Option<u32>,
    /// Labels that the worker must have, sorted by key. They are added to the job's own labels, which take precedence
    /// for the same key.
    pub required_labels: Vec<(Name, Name)>,
    /// Labels that the worker should preferably have. They are merged in the same way as `required_labels`.
    pub preferred_labels: Vec<(Name, Name)>,
    /// How long a job holds its unique key, if it has one.
    pub unique_until: Option<Until>,
    /// The conflict policy that applies if another job holds the unique key.
    pub on_conflict: Option<OnConflict>,
    /// The maximum time that an attempt may go without a heartbeat.
    pub heartbeat_timeout: Option<Millis>,
    /// The maximum lifetime of a job, measured from its acceptance.
    pub deadline: Option<Millis>,
    /// Whether a succeeded job retains the results of its steps. It applies when the job finishes.
    pub retain_steps: Option<bool>,
    /// Whether a job becomes dead when an attempt times out.
    pub fail_on_timeout: Option<bool>,
}

impl JobDefaults {
    /// Applies these defaults to the options that `spec` leaves unspecified.
    pub(super) fn apply_to(&self, spec: &mut JobSpec) {
        fn put<T: Clone>(is_open: bool, default: Option<&T>, option: &mut T) {
            if let Some(default) = default.filter(|_| is_open) {
                option.clone_from(default);
            }
        }
        let open = spec.unspecified_options();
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
        put(
            is_open(OptionSet::FAIL_ON_TIMEOUT),
            self.fail_on_timeout.as_ref(),
            &mut options.fail_on_timeout,
        );
        options.required_labels = options.required_labels.or(self.required_labels.clone());
        options.preferred_labels = options.preferred_labels.or(self.preferred_labels.clone());
        // Most jobs share their options with other jobs, so replace the shared value only if it has changed.
        if options != *spec.options {
            spec.options = options.into();
        }
        put(is_open(OptionSet::PRIORITY), self.priority.as_ref(), &mut spec.priority);
        // A job cannot explicitly disable its heartbeat timeout or deadline, so 0 means unspecified.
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

/// A list of labels, sorted by key.
trait Labels {
    /// Returns these labels, plus those in `others` whose keys are not already present.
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

/// The stored default job options of a queue or kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DefaultsRow {
    /// The tenant that owns the queue or kind.
    pub tenant: TenantId,
    /// Whether `name` is a queue ([`LimitLevel::Queue`]) or a job kind ([`LimitLevel::Kind`]).
    pub level: LimitLevel,
    /// The name of the queue or kind.
    pub name: Name,
    /// The default options for the jobs of the queue or kind.
    pub defaults: JobDefaults,
}
