//! The driver's decision, which `sdks/conformance/driver-decisions.json` specifies for all clients.

/// The state of a run whose handler has settled.
#[derive(Clone, Copy, Debug)]
pub(super) struct Situation {
    /// The run has been asked to stop, and the stop has not interrupted the waits that the handler awaits.
    pub stop_finds_waits: bool,
    /// The handler awaits a step whose outcome is known and has not been delivered.
    pub outcome_stored: bool,
    /// A step that the handler does not await yet may precede that outcome.
    pub behind_gap: bool,
    pub gap_expired: bool,
    /// A step function is running, or a request that stores or opens a step has not returned.
    pub in_flight: bool,
    pub exited: bool,
    /// A branch of the handler awaits a pending step.
    pub awaits_step: bool,
    /// The handler can continue only when it receives an outcome.
    pub idle: bool,
    /// There has been no step activity for the linger time.
    pub lingered: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Interrupt,
    Deliver,
    Wait,
    Report,
    Suspend,
    SuspendProvisionally,
}

pub(super) fn decide(run: Situation) -> Decision {
    if run.stop_finds_waits {
        Decision::Interrupt
    } else if run.outcome_stored && (!run.behind_gap || run.idle || run.gap_expired) {
        Decision::Deliver
    } else if run.in_flight {
        Decision::Wait
    } else if run.exited {
        Decision::Report
    } else if run.outcome_stored || !run.awaits_step {
        Decision::Wait
    } else if run.idle {
        Decision::Suspend
    } else if run.lingered {
        Decision::SuspendProvisionally
    } else {
        Decision::Wait
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    const TABLE: &str = include_str!("../../../../../sdks/conformance/driver-decisions.json");

    #[test]
    fn every_combination_matches_the_shared_table() {
        let table: Value = serde_json::from_str(TABLE).unwrap();
        let inputs: Vec<&String> = table["inputs"].as_object().unwrap().keys().collect();
        for bits in 0..1_u32 << inputs.len() {
            let input = |name: &str| (bits >> inputs.iter().position(|input| *input == name).unwrap()) & 1 == 1;
            let situation = Situation {
                stop_finds_waits: input("stop_finds_waits"),
                outcome_stored: input("outcome_stored"),
                behind_gap: input("behind_gap"),
                gap_expired: input("gap_expired"),
                in_flight: input("in_flight"),
                exited: input("exited"),
                awaits_step: input("awaits_step"),
                idle: input("idle"),
                lingered: input("lingered"),
            };
            let applies = |case: &&Value| {
                let mut conditions = case["when"].as_object().unwrap().iter();
                conditions.all(|(name, value)| *value == input(name))
            };
            let case = table["cases"].as_array().unwrap().iter().find(applies).unwrap();
            let expected = case["decision"].as_str().unwrap().replace('_', "");
            let decision = format!("{:?}", decide(situation)).to_lowercase();
            assert_eq!(decision, expected, "{situation:?}");
        }
    }
}
