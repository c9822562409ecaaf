//! Tests of signals.

use super::*;
use crate::ranges::{SIGNALS_MAX, STEP_BYTES_MAX};

fn signalled(number: u32, existed: bool) -> Reply {
    Reply::Signalled { number, existed }
}

#[test]
fn signals_are_buffered_in_order_and_stored_once() {
    let mut bed = Harness::new();
    bed.enqueue(job(1));
    assert_eq!(bed.send(1, "vote", "a", "yes"), signalled(1, false));
    assert_eq!(bed.send(1, "vote", "b", "no"), signalled(2, false));
    assert_eq!(bed.send(1, "vote", "a", "yes"), signalled(1, true));
    assert!(error_of(bed.send(1, "vote", "a", "no")).contains("different name or payload"));
    bed.open(1, 9);
    assert_eq!(bed.wait(1, "vote", receive(2, 0))[0].result, "no");
    assert_eq!(
        bed.keep(1, "vote", "17"),
        Reply::Done,
        "signals have their own namespace"
    );
}

#[test]
fn wait_that_times_out_uses_up_its_number() {
    let mut bed = running(job(1));
    bed.wait(1, "vote", receive(1, 10));
    bed.await_steps(1, vec![signal_id("vote", 1)], 1);
    bed.tick();
    assert_eq!(bed.step(1, &signal_id("vote", 1)).state, StepState::TimedOut);
    bed.wait(1, "vote", receive(2, 0));
    bed.await_steps(1, vec![signal_id("vote", 2)], 1);
    assert_eq!(bed.send(1, "vote", "a", "yes"), signalled(2, false));
    assert_eq!(bed.started(), [1]);
}

#[test]
fn signal_to_a_finished_unknown_or_foreign_job_is_rejected() {
    let mut bed = running(job(1));
    bed.end(1, succeeded());
    assert!(error_of(bed.send(1, "vote", "a", "")).contains("has finished as succeeded"));
    assert!(error_of(bed.send(2, "vote", "a", "")).contains("does not exist"));
    bed.set_tenant("other", TenantSettings::default());
    let tenant = "other".into();
    bed.enqueue(JobSpec { tenant, ..job(3) });
    assert!(error_of(bed.send(3, "vote", "a", "")).contains("does not exist"));
}

#[test]
fn flood_of_signals_blocks_neither_steps_nor_an_awaited_signal() {
    let mut bed = running(job(1));
    let noise = |id: usize| NewSignal {
        tenant: "default".into(),
        job: JobId(1),
        id: id.to_string().into(),
        name: "noise".into(),
        payload: payload(""),
        history_searched: 0,
    };
    bed.all(
        (0..SIGNALS_MAX)
            .map(|id| StepCommand::Signal(noise(id)).into())
            .collect(),
    );
    assert!(error_of(bed.send(1, "vote", "a", "")).contains("fewer than 1000 signals"));
    assert_eq!(bed.keep(1, "charge", "17"), Reply::Done);
    bed.one(bed.open_command(1, vec![("vote", receive(1, 0))], Vec::new()));
    assert_eq!(bed.send(1, "vote", "a", ""), signalled(1, false));
}

#[test]
fn sizes_of_signals_are_limited() {
    let mut bed = running(job(1));
    assert!(error_of(bed.send(1, "big", "0", &"x".repeat(STEP_BYTES_MAX + 1))).contains("at most 262144 bytes"));
    let largest = "x".repeat(STEP_BYTES_MAX);
    for number in 1..=3 {
        assert_eq!(
            bed.send(1, "big", &number.to_string(), &largest),
            signalled(number, false)
        );
    }
    assert!(error_of(bed.send(1, "big", "4", &largest)).contains("at most 1048576 bytes"));
    bed.one(bed.open_command(1, vec![("vote", receive(1, 0))], Vec::new()));
    assert_eq!(bed.send(1, "vote", "5", &largest), signalled(1, false));
}

#[test]
fn replacing_the_payload_keeps_signals() {
    let mut bed = Harness::new();
    let replaced = |id| unique(id, "k", Until::Finished, OnConflict::Replace);
    bed.enqueue(replaced(1));
    bed.send(1, "vote", "a", "yes");
    bed.one(Command::Enqueue(replaced(2).into()));
    assert_eq!(bed.row(1).spec.payload.data, "2");
    assert_eq!(bed.step_names(1), ["vote"]);
}
