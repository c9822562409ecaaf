//! The state machine of an attempt.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::worker) enum State {
    Waiting,
    /// The attempt's task is calling `ConfirmStart`.
    Confirming,
    Running,
    /// The report has not been acknowledged.
    Reporting,
    /// Like `Reporting`, but the handler is still running.
    Abandoning,
    /// The handler has outlived its lease.
    Abandoned,
    Done,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::worker) enum Event {
    Confirm,
    Start,
    /// The job was cancelled, or the worker wants to hand it back.
    Stop,
    /// The handler returned or can no longer start.
    Finish,
    /// The worker reports without waiting for the handler.
    GiveUp,
    Lose,
    Acknowledge,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::worker) enum Effect {
    ConfirmStart,
    RunHandler,
    SignalHandler,
    AbandonHandler,
    FreeSlots,
    Report,
    EndLease,
}

impl State {
    /// Returns the next state, and the effects to perform in order.
    pub(in crate::worker) fn handle(self, event: Event) -> (Self, &'static [Effect]) {
        match (self, event) {
            (Self::Waiting, Event::Confirm) => (Self::Confirming, &[Effect::ConfirmStart]),
            (Self::Waiting | Self::Confirming, Event::Start) => (Self::Running, &[Effect::RunHandler]),
            (Self::Waiting | Self::Confirming, Event::Stop | Event::Finish | Event::GiveUp)
            | (Self::Running, Event::Finish) => (Self::Reporting, &[Effect::FreeSlots, Effect::Report]),
            (Self::Waiting | Self::Confirming, Event::Lose) => (Self::Done, &[Effect::FreeSlots, Effect::EndLease]),
            (Self::Running, Event::Stop) => (Self::Running, &[Effect::SignalHandler]),
            (Self::Running, Event::GiveUp) => (Self::Abandoning, &[Effect::AbandonHandler, Effect::Report]),
            (Self::Running, Event::Lose) => (Self::Abandoned, &[Effect::AbandonHandler, Effect::EndLease]),
            (Self::Reporting, Event::Acknowledge) => (Self::Done, &[Effect::EndLease]),
            (Self::Abandoning, Event::Finish) => (Self::Reporting, &[Effect::FreeSlots]),
            (Self::Abandoning, Event::Acknowledge) => (Self::Abandoned, &[Effect::EndLease]),
            (Self::Abandoned, Event::Finish) => (Self::Done, &[Effect::FreeSlots]),
            _ => (self, &[]),
        }
    }

    pub(in crate::worker) fn holds_lease(self) -> bool {
        !matches!(self, Self::Abandoned | Self::Done)
    }

    pub(in crate::worker) fn holds_slots(self) -> bool {
        !matches!(self, Self::Reporting | Self::Done)
    }

    /// Returns true if the attempt has a task whose result will be reported.
    pub(in crate::worker) fn is_launched(self) -> bool {
        matches!(self, Self::Confirming | Self::Running)
    }

    /// Returns true if the attempt has a task whose result will be ignored.
    pub(in crate::worker) fn is_abandoned(self) -> bool {
        matches!(self, Self::Abandoning | Self::Abandoned)
    }

    pub(in crate::worker) fn awaits_acknowledgement(self) -> bool {
        matches!(self, Self::Reporting | Self::Abandoning)
    }
}
