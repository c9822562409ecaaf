//! Stores the signals that callers send to a job.

use super::command::NewSignal;
use super::row::{Envelope, Step, StepSource, StepState};
use crate::apply::out_of_range;
use crate::core::Core;
use crate::protocol::ids::{JobId, Name};
use crate::protocol::reply::{Refusal, Reply};
use crate::ranges::{SIGNALS_BYTES_MAX, SIGNALS_MAX, STEP_BYTES_MAX, STEP_NAME_MAX};

impl NewSignal {
    /// Returns the number under which a job with these steps has already stored this signal, if it has. Fails if the
    /// job has another signal with the same id.
    pub fn find_in<'a>(&self, steps: impl IntoIterator<Item = &'a Step>) -> Result<Option<u32>, Refusal> {
        let signals = steps.into_iter().filter(|step| step.signal_number() != 0);
        let mut signals = signals.filter_map(|step| Some((step.signal_number(), step.envelope.as_deref()?)));
        match signals.find(|(_, envelope)| envelope.id == self.id) {
            Some((number, envelope)) if envelope.fingerprint == self.fingerprint() => Ok(Some(number)),
            Some(_) => Err(Refusal::SignalConflict(self.id.clone())),
            None => Ok(None),
        }
    }
}

impl Core {
    pub(super) fn signal(&mut self, signal: NewSignal) -> Result<Reply, Refusal> {
        let (tenant, job) = (self.tenant_number(&signal.tenant)?, signal.job);
        signal.check()?;
        let known = self.known(job).filter(|(owner, ..)| *owner == tenant);
        let (_, state, _) = known.ok_or(Refusal::UnknownJob(job))?;
        let number = self.live_number(job).ok_or(Refusal::JobFinished { job, state })?;
        if self.jobs[number].run.is_none() && self.steps.totals(job).last_index != self.entry.index {
            self.admit_bulk(tenant, self.separate_saved_work(&self.jobs[number]))?;
        }
        self.load_steps(number);
        if let Some(number) = signal.find_in(self.steps.of(job))? {
            return Ok(Reply::Signalled { number, existed: true });
        }
        self.check_not_suspended(tenant)?;
        let mut step = self.step_for_signal(job, &signal.name);
        let is_awaited = step.is_pending();
        step.state = StepState::Succeeded;
        step.envelope = Some(Box::new(Envelope {
            fingerprint: signal.fingerprint(),
            id: signal.id,
            content_type: signal.payload.content_type,
            encoding: signal.payload.encoding,
        }));
        step.result = signal.payload.data;
        self.check_signal_limits(job, &step, is_awaited)?;
        self.check_signal(number, &step, is_awaited)?;
        self.move_inline_steps(number);
        let signal_number = step.signal_number();
        self.record_step(number, step, self.next_position(job));
        Ok(Reply::Signalled {
            number: signal_number,
            existed: false,
        })
    }

    /// Returns the step with the lowest number that has not received a signal of this name or timed out. It is new
    /// unless the handler is waiting for it.
    fn step_for_signal(&self, job: JobId, name: &Name) -> Step {
        let mut number = 1;
        while let Some(step) = self.steps.get(&(job, number, name.clone())) {
            if step.is_pending() {
                return step.clone();
            }
            number += 1;
        }
        Step {
            name: name.clone(),
            source: StepSource::Signal { number },
            ..Step::default()
        }
    }

    /// Checks the limits on a job's signals. A signal that the handler is waiting for may exceed them, so that unwanted
    /// signals cannot displace it.
    fn check_signal_limits(&self, job: JobId, signal: &Step, is_awaited: bool) -> Result<(), Refusal> {
        let totals = self.steps.totals(job);
        if totals.signals >= SIGNALS_MAX && !is_awaited {
            let given = format!("a job that has {} signals", totals.signals);
            let allowed = format!("a job with fewer than {SIGNALS_MAX} signals");
            return Err(out_of_range("id", given, &allowed));
        }
        let bytes = totals.signal_bytes + signal.bytes();
        let reserve = if is_awaited { STEP_BYTES_MAX + STEP_NAME_MAX } else { 0 };
        if bytes > SIGNALS_BYTES_MAX + reserve {
            let given = format!("{bytes} bytes including the job's other signals");
            let allowed = format!("at most {SIGNALS_BYTES_MAX} bytes for all signals of a job");
            return Err(out_of_range("payload.data", given, &allowed));
        }
        Ok(())
    }
}
