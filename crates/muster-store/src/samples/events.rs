//! Sample values for events; see [`crate::samples`].

use muster_core::*;

use crate::samples::spec;

pub(crate) fn kept() -> KeptEventRow {
    let event = ReceivedEvent {
        id: "evt_1".into(),
        payload: spec(9).payload,
    };
    KeptEventRow {
        tenant: TenantId(3),
        name: "order.paid".into(),
        key: "order-7".into(),
        event: event.into(),
        until: 1_700_000_600_000,
    }
}

pub(crate) fn wait() -> EventWait {
    let KeptEventRow { name, key, event, .. } = kept();
    EventWait {
        name,
        key,
        timeout: 60_000,
        run_on_timeout: true,
        only_new: true,
        is_growth: false,
        over: true,
        event: Some(event),
    }
}

pub(crate) fn publish() -> Command {
    EventCommand::Publish(NewEvent::new("evt_1".into(), "order-7".into(), 600_000, spec(9))).into()
}

pub(crate) fn published() -> Reply {
    let job = Enqueued {
        job: JobId(7),
        state: JobState::Available,
        existed: true,
        sequence: 0,
    };
    let published = Published {
        tenant: TenantId(3),
        id: "evt_1".into(),
        jobs: vec![("receipt".into(), job)],
        woken: vec![JobId(8)],
    };
    Reply::Published(Some(published.into()))
}

fn rule() -> EventRule {
    EventRule {
        name: "receipt".into(),
        event: "order.paid".into(),
        filter: vec![("region".into(), "eu-*".into())],
        job: spec(9),
    }
}

pub(crate) fn rule_row() -> EventRuleRow {
    EventRuleRow {
        tenant: TenantId(3),
        rule: rule().into(),
        matched: 12,
        matched_at: 1_700_000_000_000,
    }
}

pub(crate) fn set_rule() -> Command {
    EventCommand::SetRule(rule()).into()
}

pub(crate) fn delete_rule() -> Command {
    EventCommand::DeleteRule {
        tenant: "acme".into(),
        name: "receipt".into(),
    }
    .into()
}
