//! `muster key …`: creates, lists and revokes API keys.

use std::time::{Duration, SystemTime};

use clap::Subcommand;
use muster_client::{Grant, KeyInfo, Provisioning, Role};
use serde_json::{Value, json};

use crate::commands::Run;
use crate::failure::Failure;
use crate::input::parse;
use crate::output::human;

/// Subcommands for API keys.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Create an API key and print it; the key cannot be shown again
    Create {
        /// The key's role in the tenant: application, viewer, producer, worker, operator, tenant-admin, auditor; or cluster-admin or provisioner
        #[arg(long, value_parser = role, required_unless_present = "grant")]
        role: Option<Role>,
        /// Grant the role in all current and future tenants
        #[arg(long, requires = "role")]
        all_tenants: bool,
        /// Grant a role in one tenant, e.g. shop=producer; can be repeated
        #[arg(long, value_parser = grant, value_name = "TENANT=ROLE", conflicts_with = "role")]
        grant: Vec<Grant>,
        /// A descriptive name for the key, such as its owner; at most 128 bytes
        #[arg(long)]
        name: Option<String>,
        /// How long the key is valid, e.g. 90d [default: no expiry]
        #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
        expires: Option<Duration>,
        /// Print the key and its credentials for the SQS API as environment variables
        #[arg(long)]
        sqs: bool,
        /// For --role provisioner: the text with which the name of each new tenant must start
        #[arg(long, required_if_eq("role", "provisioner"), requires = "template", conflicts_with_all = ["grant", "sqs"])]
        prefix: Option<String>,
        /// For --role provisioner: the tenant whose settings and quotas each new tenant receives
        #[arg(
            long,
            value_name = "TENANT",
            required_if_eq("role", "provisioner"),
            requires = "prefix"
        )]
        template: Option<String>,
    },
    /// List the keys that have a role in the tenant, without their secrets
    List {
        /// List the keys of all tenants
        #[arg(long)]
        all_tenants: bool,
    },
    /// Revoke a key immediately
    Revoke {
        /// Key id, as shown by `muster key list`
        id: String,
    },
}

fn role(text: &str) -> Result<Role, String> {
    Role::parse(text).ok_or_else(|| {
        "expected application, viewer, producer, worker, operator, tenant-admin, cluster-admin, auditor or provisioner".to_owned()
    })
}

fn grant(text: &str) -> Result<Grant, String> {
    let (tenant, named) = text.split_once('=').ok_or("expected TENANT=ROLE")?;
    Ok(Grant {
        tenant: tenant.to_owned(),
        role: Some(role(named)?),
    })
}

pub(super) async fn run(run: &Run, verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::Create {
            role,
            all_tenants,
            mut grant,
            name,
            expires,
            sqs,
            prefix,
            template,
        } => {
            if let Some((prefix, template)) = prefix.zip(template) {
                if role != Some(Role::Provisioner) {
                    return Err(Failure::usage(
                        "create a key",
                        "--prefix and --template need --role provisioner",
                    ));
                }
                let (name, provisioning) = (name.unwrap_or_default(), Provisioning { prefix, template });
                let created = run
                    .client
                    .issue_provisioning_key(&name, provisioning.clone(), expires)
                    .await;
                let key = created.map_err(not_created)?;
                run.output.text(
                    json!({ "secret": key.secret, "key": key_json(&key.info, Some(&provisioning)) }),
                    &key.secret,
                );
                return Ok(());
            }
            let is_for_all = all_tenants || role == Some(Role::ClusterAdmin);
            grant.extend(role.map(|role| Grant {
                tenant: if is_for_all { "*" } else { "" }.to_owned(),
                role: Some(role),
            }));
            create(run, &name.unwrap_or_default(), &grant, expires, sqs).await
        }
        Verb::List { all_tenants } => {
            let keys = run.client.keys_with_provisioning(all_tenants).await;
            let keys = keys.map_err(|error| Failure::new("list the keys", error))?;
            let now = SystemTime::now();
            let rows = keys
                .iter()
                .map(|(key, provisioning)| row(key, provisioning.as_ref(), now))
                .collect();
            let value = keys
                .iter()
                .map(|(key, provisioning)| key_json(key, provisioning.as_ref()));
            run.output.rows(value.collect::<Value>(), &KEYS, rows);
            Ok(())
        }
        Verb::Revoke { id } => {
            let revoked = run.client.revoke_key(&id).await;
            revoked
                .map_err(|error| Failure::new("revoke a key", error).if_unknown("it is safe to retry the command"))?;
            run.output.text(json!({ "id": id }), &format!("key {id} revoked"));
            Ok(())
        }
    }
}

/// Creates an API key and prints it, with its SQS credentials if `with_sqs` is set.
pub(super) async fn create(
    run: &Run,
    name: &str,
    grants: &[Grant],
    ttl: Option<Duration>,
    with_sqs: bool,
) -> Result<(), Failure> {
    let created = run.client.issue_key(name, grants, ttl).await;
    let key = created.map_err(not_created)?;
    let mut json = json!({ "secret": key.secret, "key": key.info });
    let mut text = key.secret.clone();
    if let Some(sqs) = &key.sqs {
        json["sqs"] = json!(sqs);
        if with_sqs {
            let (id, secret) = (&sqs.access_key_id, &sqs.secret_access_key);
            text = format!("MUSTER_KEY={text}\nAWS_ACCESS_KEY_ID={id}\nAWS_SECRET_ACCESS_KEY={secret}");
        }
    } else if with_sqs {
        let revoked = run.client.revoke_key(&key.info.id).await;
        revoked.map_err(|error| Failure::new("revoke the new key, which has no SQS credentials", error))?;
        return Err(Failure::usage(
            "create a key",
            "the node issues no SQS credentials; set [sqs] secret_file on every node",
        ));
    }
    run.output.text(json, &text);
    Ok(())
}

fn not_created(error: muster_client::Error) -> Failure {
    Failure::new("create a key", error).if_unknown("it is safe to retry the command, which creates another key")
}

fn key_json(key: &KeyInfo, provisioning: Option<&Provisioning>) -> Value {
    let mut value = json!(key);
    if let Some(provisioning) = provisioning {
        value["provisioning"] = json!(provisioning);
    }
    value
}

const KEYS: [&str; 6] = ["ID", "NAME", "ROLES", "CREATED", "EXPIRES", "LAST USED"];

fn row(key: &KeyInfo, provisioning: Option<&Provisioning>, now: SystemTime) -> Vec<String> {
    let role = |grant: &Grant| format!("{}={}", grant.tenant, grant.role.map_or("?", Role::as_str));
    let restriction =
        provisioning.map(|Provisioning { prefix, template }| format!("(prefix {prefix}, template {template})"));
    let roles: Vec<String> = key.grants.iter().map(role).chain(restriction).collect();
    vec![
        key.id.clone(),
        human::shorten(&key.name, 40),
        roles.join(" "),
        human::relative(key.created_at, now),
        key.expires_at
            .map_or_else(|| "never".to_owned(), |at| human::relative(Some(at), now)),
        human::relative(key.used_at, now),
    ]
}
