//! `muster tenant suspend|resume|purge`: stops or resumes a tenant's work, or deletes the tenant with all its data.

use std::io::{BufRead, IsTerminal};

use muster_client::{Error, TenantInfo};
use serde_json::json;

use crate::commands::Run;
use crate::failure::Failure;
use crate::output::human;
use crate::views::tenants;

pub(crate) async fn suspend(run: &Run, name: &str, note: &str, cancel: bool) -> Result<(), Failure> {
    let done = run.client.suspend_tenant(name, note, cancel).await;
    print_tenant(run, &format!("suspend tenant {name:?}"), done)
}

pub(crate) async fn resume(run: &Run, name: &str) -> Result<(), Failure> {
    let done = run.client.resume_tenant(name).await;
    print_tenant(run, &format!("resume tenant {name:?}"), done)
}

fn print_tenant(run: &Run, action: &str, done: Result<TenantInfo, Error>) -> Result<(), Failure> {
    let tenant = done.map_err(|error| Failure::new(action, error).if_unknown("it is safe to retry the command"))?;
    run.output.text(tenants::json(&tenant), &tenants::page(&tenant));
    Ok(())
}

pub(crate) async fn purge(run: &Run, name: &str, yes: bool) -> Result<(), Failure> {
    let action = format!("purge tenant {name:?}");
    // The warning is optional, so a failure of this call does not matter.
    for (key, provisioning) in run.client.keys_with_provisioning(true).await.unwrap_or_default() {
        if provisioning.is_some_and(|provisioning| provisioning.template == name) {
            run.output.remark(&format!(
                "warning: tenant {name} is the template of the provisioning key {}, which cannot create tenants without it",
                key.id
            ));
        }
    }
    warn_of_shared_workers(run, name).await;
    if !yes {
        confirm(&action, name)?;
    }
    let report = |left| {
        run.output
            .remark(&format!("{} live job(s) remaining", human::count(left)));
    };
    let receipt = run.client.purge_tenant(name, report).await.map_err(|error| {
        Failure::new(&action, error)
            .if_unknown("retry the command; if it reports that the tenant does not exist, the first call succeeded")
    })?;
    let text = format!(
        "tenant {name} purged: {} live jobs, {} finished jobs, {} keys, {} limits\nrecord {}:{}",
        human::count(receipt.live_jobs),
        human::count(receipt.ended_jobs),
        human::count(receipt.keys),
        human::count(receipt.limits),
        receipt.record.number,
        receipt.record.hash
    );
    run.output.text(json!(receipt), &text);
    Ok(())
}

/// Warns that the purge will drain workers on which other tenants depend.
async fn warn_of_shared_workers(run: &Run, name: &str) {
    // The warning is optional, so a failure of this call does not matter.
    let mut workers = run.client.workers().await.unwrap_or_default();
    workers.retain(|worker| worker.tenants.len() > 1 && worker.tenants.iter().any(|tenant| tenant == name));
    if let Some(first) = workers.first() {
        muster_print::remark(format!(
            "warning: the purge drains {} worker(s) that also serve other tenants, such as {:?}; restart them without \
             tenant {name}",
            human::count(workers.len() as u64),
            first.name
        ));
    }
}

/// Asks the user to confirm the deletion of a tenant by typing its name.
fn confirm(action: &str, name: &str) -> Result<(), Failure> {
    let input = std::io::stdin();
    if !input.is_terminal() {
        return Err(Failure::usage(
            action,
            "confirmation is required, but standard input is not a terminal; add --yes",
        ));
    }
    muster_print::remark(format!(
        "This permanently deletes all jobs, history, keys, limits and settings of tenant {name}. Type the tenant's name to confirm:"
    ));
    let mut typed = String::new();
    let read = input.lock().read_line(&mut typed);
    match read {
        Ok(_) if typed.trim() == name => Ok(()),
        _ => Err(Failure::usage(action, "the name does not match; nothing was deleted")),
    }
}
