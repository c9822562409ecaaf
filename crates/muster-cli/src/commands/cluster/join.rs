//! `muster cluster add` and `muster cluster replace`: create a join token, print the new node's configuration and start command, and wait
//! for it to join.

use std::fmt::Write;

use muster_client::{BackupStatus, MemberInfo, NewNode};
use muster_server::ServerConfig;

use super::{Joining, Run, follow, with_slow_notice};
use crate::failure::Failure;

pub(super) async fn add(run: &Run, node: u64, joining: Joining, learner: bool) -> Result<(), Failure> {
    let new = NewNode {
        node_id: node,
        learner,
        ..describe(&joining)
    };
    join(run, new, joining, format!("add node {node}")).await
}

pub(super) async fn replace(run: &Run, old: u64, new: u64, joining: Joining) -> Result<(), Failure> {
    let node = NewNode {
        node_id: new,
        replaces: Some(old),
        ..describe(&joining)
    };
    join(run, node, joining, format!("replace node {old} with node {new}")).await
}

fn describe(joining: &Joining) -> NewNode {
    NewNode {
        ttl: joining.ttl,
        peer_address: joining.peer.to_string(),
        api_address: joining.api.to_string(),
        ..NewNode::default()
    }
}

async fn join(run: &Run, new: NewNode, joining: Joining, action: String) -> Result<(), Failure> {
    let node = new.node_id;
    // Checked first, to avoid creating a token that is never printed or that no node could use.
    let safe = |error| Failure::new(&action, error).if_unknown("it is safe to retry the command");
    let status = with_slow_notice(run, run.client.cluster_status()).await.map_err(safe)?;
    let unusable = |reason: String| Failure::usage(&action, reason);
    check_addresses_unused(&status.members, &new).map_err(unusable)?;
    let backups = run.client.backup_status().await.map_err(safe)?;
    // If clients connect over TLS, the nodes also use TLS between themselves.
    let is_encrypted = run
        .client
        .addresses()
        .iter()
        .any(|address| address.starts_with("https://"));
    let tls = is_encrypted || !joining.api.is_loopback() || !joining.peer.is_loopback();
    let mut file = generate_config(&status.members, &backups, &new, &joining);
    if tls {
        file.push_str(
            "\n  [tls]    # copy this section from the other nodes; the node obtains its certificate automatically\n",
        );
        if run.access.0.certificate.is_some() {
            file.push_str("  client_certificates = true\n");
        }
    }
    ServerConfig::parse(&file).map_err(unusable)?;
    let token = run.client.create_join_token(&new).await.map_err(safe)?;
    run.output.remark(&format!(
        "Create this cluster.toml on the new node's machine, and add any other settings that the existing nodes use:

{file}
Then start the node with its single-use join token:

  MUSTER_JOIN={} muster server --config cluster.toml --node {node}
",
        token.token
    ));
    if joining.wait.no_wait {
        let value = serde_json::json!({ "node_id": node, "token": token.token });
        run.output.text(value, "");
        return Ok(());
    }
    follow::join(run, &action, node, token.expires_at).await
}

/// Returns whether `member` will remain in the cluster alongside the new node. A member with the same id is ignored
/// here, because the cluster reports that conflict.
fn is_remaining_member(member: &MemberInfo, new: &NewNode) -> bool {
    Some(member.node_id) != new.replaces && member.node_id != new.node_id
}

/// Fails if the new node would use the address of an existing member, even a stopped one, unless it replaces that
/// member.
fn check_addresses_unused(members: &[MemberInfo], new: &NewNode) -> Result<(), String> {
    for member in members.iter().filter(|member| is_remaining_member(member, new)) {
        for address in [&new.api_address, &new.peer_address] {
            if [&member.api_address, &member.peer_address].contains(&address) {
                return Err(format!(
                    "{address} is an address of node {0}; choose another address, or replace that node with `muster \
                     cluster replace {0} {1}`",
                    member.node_id, new.node_id
                ));
            }
        }
    }
    Ok(())
}

/// Generates a `cluster.toml` for the new node.
fn generate_config(members: &[MemberInfo], backups: &BackupStatus, new: &NewNode, joining: &Joining) -> String {
    let mut file = "  cluster = \"demo\"    # use the same name as the other nodes\n".to_owned();
    let nodes = members
        .iter()
        .filter(|member| is_remaining_member(member, new) && member.reachable != Some(false))
        .map(|member| (member.node_id, &member.api_address, &member.peer_address))
        .chain([(new.node_id, &new.api_address, &new.peer_address)]);
    for (id, api, peer) in nodes {
        // Writing to a string cannot fail.
        let _ = write!(
            file,
            "\n  [[node]]\n  id = {id}\n  api = \"{api}\"\n  peer = \"{peer}\"\n  data = \"data/node-{id}\"\n"
        );
    }
    let _ = match joining.metrics {
        Some(metrics) => writeln!(file, "  metrics = \"{metrics}\""),
        None => writeln!(
            file,
            "  # metrics = \"HOST:PORT\"    # uncomment to expose Prometheus metrics"
        ),
    };
    if let Some(url) = &backups.location {
        let key = match &backups.signed_by {
            Some(_) => {
                "sign_key = \"backup.key\"    # copy this file from another node; the node cannot start without it"
            }
            None => "unsigned = true",
        };
        let _ = writeln!(
            file,
            "\n  [backup]    # copy any other settings in this section from the other nodes\n  url = {url:?}\n  {key}"
        );
        // Without this key, the node would archive the log unencrypted once it became the leader.
        if let Some(key) = &backups.encrypted_to {
            let _ = writeln!(file, "  encrypt_to = {key:?}");
        }
    }
    file
}

#[cfg(test)]
mod tests {
    use super::super::Wait;
    use super::*;

    fn member(id: u64) -> MemberInfo {
        MemberInfo {
            node_id: id,
            api_address: format!("127.0.0.1:700{id}"),
            peer_address: format!("127.0.0.1:710{id}"),
            reachable: Some(id != 2),
            ..MemberInfo::default()
        }
    }

    fn joining(api: &str, peer: &str) -> Joining {
        Joining {
            api: api.parse().unwrap(),
            peer: peer.parse().unwrap(),
            metrics: None,
            ttl: None,
            wait: Wait { no_wait: false },
        }
    }

    fn new(joining: &Joining, replaces: Option<u64>) -> NewNode {
        NewNode {
            node_id: 4,
            replaces,
            ..describe(joining)
        }
    }

    #[test]
    fn generated_config_is_valid() {
        let members = [1, 2, 3].map(member);
        let mut joining = joining("127.0.0.1:7004", "127.0.0.1:7104");
        let plain = generate_config(&members, &BackupStatus::default(), &new(&joining, None), &joining);
        let config = ServerConfig::parse(&plain).unwrap();
        let ids: Vec<_> = config.nodes.iter().map(|node| node.id).collect();
        assert_eq!(ids, [1, 3, 4], "node 2 does not answer");
        assert!(config.backup.url.is_none());

        joining.metrics = Some("127.0.0.1:7204".parse().unwrap());
        let mut backups = BackupStatus {
            location: Some("s3://bucket/prefix".into()),
            signed_by: Some("ab".into()),
            ..BackupStatus::default()
        };
        let config = ServerConfig::parse(&generate_config(&members, &backups, &new(&joining, None), &joining)).unwrap();
        assert_eq!(config.nodes[2].metrics, joining.metrics);
        assert_eq!(config.backup.url, backups.location);
        assert_eq!(config.backup.sign_key, Some("backup.key".into()));
        let dir = tempfile::tempdir().unwrap();
        let key = muster_object_storage::DecryptKey::create(&dir.path().join("key"))
            .unwrap()
            .encrypt_key();
        backups.encrypted_to = Some(key.to_string());
        let config = ServerConfig::parse(&generate_config(&members, &backups, &new(&joining, None), &joining)).unwrap();
        assert_eq!(config.backup.encrypt_to, Some(key));
        backups.signed_by = None;
        let config = ServerConfig::parse(&generate_config(&members, &backups, &new(&joining, None), &joining)).unwrap();
        assert!(config.backup.unsigned);
    }

    #[test]
    fn address_cannot_be_used_twice() {
        let members = [1, 2, 3].map(member);
        let free =
            |api: &str, peer: &str, replaces| check_addresses_unused(&members, &new(&joining(api, peer), replaces));
        assert_eq!(free("127.0.0.1:7004", "127.0.0.1:7104", None), Ok(()));
        let taken = free("127.0.0.1:7002", "127.0.0.1:7104", None).unwrap_err();
        assert!(taken.contains("127.0.0.1:7002 is an address of node 2") && taken.contains("replace 2 4"));
        assert!(free("127.0.0.1:7004", "127.0.0.1:7001", None).is_err());
        assert_eq!(free("127.0.0.1:7002", "127.0.0.1:7102", Some(2)), Ok(()));
        // Identical API and peer addresses produce an invalid configuration.
        let twice = joining("127.0.0.1:7004", "127.0.0.1:7004");
        let file = generate_config(&members, &BackupStatus::default(), &new(&twice, None), &twice);
        assert!(ServerConfig::parse(&file).unwrap_err().contains("127.0.0.1:7004"));
    }
}
