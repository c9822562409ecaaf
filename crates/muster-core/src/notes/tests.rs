use bytes::Bytes;

use crate::testing::*;
use crate::*;

fn note(bed: &Harness, job: u128) -> Note {
    let lease = bed.row(job).lease.expect("it runs").id;
    Note::heartbeat(JobId(job), lease)
}

fn progress(done: u64, total: u64) -> Progress {
    Progress {
        done,
        total,
        unit: "rows".into(),
        message: "reading".into(),
    }
}

fn send_note(bed: &mut Harness, said_at: u64, note: Note) -> NoteReply {
    match bed.one(Command::Notes {
        said_at,
        notes: vec![note],
    }) {
        Reply::Noted(replies) => replies[0],
        other => panic!("{other:?}"),
    }
}

fn done(bed: &Harness, job: u128) -> Option<u64> {
    bed.row(job).progress.map(|progress| progress.done)
}

#[test]
fn next_attempt_receives_checkpoint_and_resets_progress() {
    let mut bed = Harness::new();
    bed.open(1, 1);
    bed.enqueue(job(1));
    let said = Note {
        checkpoint: Some(Bytes::from_static(b"page 7")),
        progress: Some(progress(7, 10)),
        ..note(&bed, 1)
    };
    let taken = send_note(&mut bed, 1, said.clone());
    assert!(matches!(taken, NoteReply::Taken { cancel_asked: false, until } if until > bed.now));
    assert!(bed.events.contains(&Event::ProgressMade { job: JobId(1) }));
    bed.end(1, AttemptOutcome::Preempted);
    assert_eq!(done(&bed, 1), Some(7), "shown until the next attempt begins");
    assert_eq!(send_note(&mut bed, 2, said.clone()), NoteReply::LeaseLost);
    bed.report(1, vec![], 2);
    let given = bed.events.iter().find_map(|event| match event {
        Event::Assigned(job) => Some(job.checkpoint.clone()),
        _ => None,
    });
    assert_eq!((given.as_deref(), done(&bed, 1)), (Some(&b"page 7"[..]), None));
    assert_eq!(
        send_note(&mut bed, 3, said),
        NoteReply::LeaseLost,
        "it was another attempt"
    );
    assert_eq!(done(&bed, 1), None);
    let further = Note {
        progress: Some(progress(9, 10)),
        ..note(&bed, 1)
    };
    send_note(&mut bed, 4, further);
    bed.end(1, succeeded());
    assert_eq!(bed.ended(1).progress.map(|progress| progress.done), Some(9));
    assert!(
        !bed.core
            .rows()
            .iter()
            .any(|row| matches!(row, Row::Said(_) | Row::JobCheckpoint(_)))
    );
}

#[test]
fn later_attempt_replaces_checkpoint_despite_clock_skew() {
    let mut bed = Harness::new();
    bed.open(1, 9);
    bed.enqueue(job(1));
    for (said_at, state) in [(900, "page 7"), (100, "page 8")] {
        let said = Note {
            checkpoint: Some(state.into()),
            ..note(&bed, 1)
        };
        send_note(&mut bed, said_at, said);
        assert_eq!(bed.core.resident_checkpoint(JobId(1)), state);
        bed.end(1, AttemptOutcome::Preempted);
    }
}

#[test]
fn decreasing_progress_and_stale_notes_are_ignored() {
    let mut bed = Harness::new();
    bed.open(1, 1);
    bed.enqueue(job(1));
    let with = |bed: &Harness, done, state: &str| Note {
        checkpoint: Some(Bytes::copy_from_slice(state.as_bytes())),
        progress: Some(progress(done, 10)),
        ..note(bed, 1)
    };
    for (said_at, said, expected, state) in [
        (5, 3, 3, "new"),
        (6, 2, 3, "newer"),
        (4, 8, 3, "older"),
        (7, 8, 8, "last"),
    ] {
        let said = with(&bed, said, state);
        send_note(&mut bed, said_at, said);
        assert_eq!(done(&bed, 1), Some(expected), "said at {said_at}");
    }
    let late = with(&bed, 9, "old");
    send_note(&mut bed, 6, late);
    assert_eq!(
        (done(&bed, 1), &*bed.core.resident_checkpoint(JobId(1))),
        (Some(8), &b"last"[..])
    );
}

#[test]
fn expected_end_uses_progress_or_mean_run_time() {
    let mut bed = Harness::new();
    bed.open(1, 1);
    bed.enqueue(job(1));
    assert_eq!(bed.row(1).expected_end, 0, "none of the kind has ended");
    bed.now += 4_000;
    bed.end(1, succeeded());
    bed.enqueue(job(2));
    bed.report(1, vec![], 2);
    let began = bed.now;
    assert_eq!(bed.row(2).expected_end, began + 4_000);
    bed.now += 10_000;
    let quarter = Note {
        progress: Some(progress(25, 100)),
        ..note(&bed, 2)
    };
    send_note(&mut bed, 1, quarter);
    assert_eq!(bed.row(2).expected_end, began + 40_000);
}

#[allow(clippy::unnecessary_wraps, reason = "as notes have them")]
fn lines(counted: bool, before: u64, texts: &[&str]) -> Option<Box<NewLines>> {
    let line = |text: &&str| LogLine {
        at: 1,
        text: (*text).into(),
    };
    let lines = texts.iter().map(line).collect();
    Some(Box::new(NewLines {
        counted,
        log: Log { before, lines },
    }))
}

/// Returns the number of dropped lines and the retained lines of each attempt.
fn logs(row: &JobRow) -> Vec<(u64, Vec<String>)> {
    let log = |log: &AttemptLog| {
        let lines = log.log.lines.iter().map(|line| line.text.to_string());
        (log.log.before, lines.collect())
    };
    row.logs.iter().map(log).collect()
}

fn log(bed: &mut Harness, said_at: u64, lines: Option<Box<NewLines>>) {
    let note = Note { lines, ..note(bed, 1) };
    send_note(bed, said_at, note);
}

#[test]
fn log_lines_are_deduplicated_and_move_to_history() {
    let mut bed = Harness::new();
    bed.open(1, 1);
    bed.enqueue(job(1));
    log(&mut bed, 1, lines(true, 0, &["a", "b"]));
    assert!(bed.events.contains(&Event::ProgressMade { job: JobId(1) }));
    log(&mut bed, 2, lines(true, 1, &["b", "c"]));
    log(&mut bed, 3, lines(true, 0, &["a"]));
    let strings = |texts: &[&str]| texts.iter().map(ToString::to_string).collect::<Vec<_>>();
    assert_eq!(logs(&bed.row(1)), [(0, strings(&["a", "b", "c"]))]);
    bed.end(1, AttemptOutcome::Preempted);
    bed.report(1, vec![], 2);
    // This attempt does not number its lines, and the same command can arrive twice.
    for said_at in [4, 4, 5] {
        log(&mut bed, said_at, lines(false, 0, &["d"]));
    }
    let both = [(0, strings(&["a", "b", "c"])), (0, strings(&["d", "d"]))];
    assert_eq!(logs(&bed.row(1)), both);
    let (all, _) = bed
        .core
        .resident_jobs(bed.row(1).tenant, &JobFilter::default(), None, 9, 9);
    assert!(all[0].logs.is_empty(), "lists are short");
    bed.end(1, succeeded());
    assert_eq!(logs(&bed.ended(1)), both);
    assert!(!bed.core.rows().iter().any(|row| matches!(row, Row::JobLog(_))));
}

#[test]
fn oldest_lines_are_dropped_first_and_counted() {
    let mut bed = Harness::new();
    bed.open(1, 1);
    bed.enqueue(job(1));
    let long = "x".repeat(1_000);
    for number in 0..40 {
        log(&mut bed, number, lines(true, number, &[&long]));
    }
    let kept = |bed: &Harness| {
        let logs = logs(&bed.row(1)).into_iter();
        logs.map(|(before, lines)| (before, lines.len())).collect::<Vec<_>>()
    };
    assert_eq!(kept(&bed), [(24, 16)]);
    // If lines are lost in transit, the lines before the gap are dropped too.
    log(&mut bed, 50, lines(true, 90, &["last"]));
    assert_eq!(kept(&bed), [(90, 1)]);
    // All attempts of a job share one limit.
    let most: Vec<&str> = vec![&long; 16];
    for attempt in 1..30 {
        bed.end(1, AttemptOutcome::Preempted);
        bed.report(1, vec![], attempt + 1);
        // After several preemptions, the job is delayed for up to a minute.
        if bed.row(1).lease.is_none() {
            bed.now += 61_000;
            bed.tick();
        }
        log(&mut bed, 100 + attempt, lines(true, 0, &most));
    }
    let kept = kept(&bed);
    assert_eq!(kept.len(), 20);
    assert_eq!(kept.iter().map(|(_, lines)| lines).sum::<usize>(), 64);
    assert_eq!((kept[0], kept[19]), ((16, 0), (0, 16)));
}

#[test]
fn merged_notes_contain_all_lines() {
    let mut note = Note::heartbeat(JobId(1), LeaseId { index: 1, position: 0 });
    let more = |counted, before, texts: &[&str]| Note {
        lines: lines(counted, before, texts),
        ..Note::heartbeat(JobId(1), LeaseId { index: 1, position: 0 })
    };
    note.add(more(true, 4, &["a", "b"]));
    note.add(more(true, 5, &["b", "c"]));
    assert_eq!(note.lines, lines(true, 4, &["a", "b", "c"]));
    let mut note = more(false, 0, &["a"]);
    note.add(more(false, 0, &["a"]));
    assert_eq!(note.lines, lines(false, 0, &["a", "a"]));
    assert!(!note.is_heartbeat());
}

fn numbered(bed: &Harness, sequence: u64, checkpoint: Option<&'static str>) -> Note {
    Note {
        checkpoint: checkpoint.map(Bytes::from),
        sequence,
        checkpoint_sequence: checkpoint.map_or(0, |_| sequence),
        ..note(bed, 1)
    }
}

/// Starts job 1, with a heartbeat timeout of a minute, at the given level.
fn running_at(level: u32) -> Harness {
    let (mut bed, mut spec) = (Harness::at_level(level), job(1));
    spec.extras.get_or_insert_default().heartbeat_timeout = 60_000;
    bed.open(1, 9);
    bed.enqueue(spec);
    bed
}

/// Sends a heartbeat one second later, and returns whether it extended the lease.
fn extends_lease(bed: &mut Harness, sequence: u64) -> bool {
    let (before, heartbeat) = (bed.core.lease_ends(JobId(1)), numbered(bed, sequence, None));
    bed.now += 1_000;
    send_note(bed, 1, heartbeat);
    bed.core.lease_ends(JobId(1)) > before
}

/// Sends a checkpoint, and returns whether it was stored.
fn stores(bed: &mut Harness, said_at: u64, sequence: u64, state: &'static str) -> bool {
    let checkpoint = numbered(bed, sequence, Some(state));
    send_note(bed, said_at, checkpoint);
    bed.core.resident_checkpoint(JobId(1)) == state
}

#[test]
fn resent_note_does_not_restart_the_heartbeat_timeout() {
    let mut bed = running_at(LEVEL_MAX);
    let extended = [2, 2, 1, 0, 0, 2, 3].map(|sequence| extends_lease(&mut bed, sequence));
    assert_eq!(extended, [true, false, false, true, true, false, true]);
    bed.end(1, AttemptOutcome::Preempted);
    assert!(extends_lease(&mut bed, 1), "each attempt has its own numbers");
}

#[test]
fn checkpoints_are_ordered_by_number_instead_of_time() {
    let mut bed = running_at(LEVEL_MAX);
    assert!(stores(&mut bed, 20, 2, "second"));
    assert!(!stores(&mut bed, 30, 1, "delayed"));
    assert!(extends_lease(&mut bed, 5));
    assert!(stores(&mut bed, 10, 4, "overtaken by a heartbeat"));
    bed.end(1, AttemptOutcome::Preempted);
    assert!(stores(&mut bed, 1, 1, "next attempt"));
}

#[test]
fn note_numbers_wait_for_their_feature_level() {
    let mut bed = running_at(Feature::NumberedNotes.level() - 1);
    assert!(extends_lease(&mut bed, 2) && extends_lease(&mut bed, 2));
    assert!(stores(&mut bed, 20, 2, "second") && stores(&mut bed, 30, 1, "delayed"));
}

#[test]
fn merged_note_has_the_effect_of_its_parts() {
    let bed = running_at(LEVEL_MAX);
    let mut merged = numbered(&bed, 5, None);
    merged.add(numbered(&bed, 3, Some("newer")));
    merged.add(numbered(&bed, 2, Some("older")));
    let expected = Note {
        sequence: 5,
        ..numbered(&bed, 3, Some("newer"))
    };
    assert_eq!(merged, expected);
    merged.add(numbered(&bed, 0, Some("unnumbered")));
    assert_eq!(merged, numbered(&bed, 0, Some("unnumbered")));
}
