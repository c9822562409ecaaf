//! `muster tls …`: manages a cluster's private certificate authority. These commands do not need a running cluster.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use clap::Subcommand;
use muster_tls::{Authority, Certificate, Subject};
use serde_json::{Value, json};

use crate::exit;
use crate::failure::Failure;
use crate::output::Output;
use crate::output::human;
use crate::output::json as show;

/// Subcommands for certificates.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Create a certificate authority (CA) for a cluster: the public ca.pem and the private signing key ca.key
    Init {
        /// Output directory; by default, nodes look for it next to cluster.toml
        #[arg(long, default_value = "tls", value_name = "DIR")]
        dir: PathBuf,
        /// Domain that identifies the cluster in node certificates; when renewing a CA, pass its existing domain [default: generated]
        #[arg(long, value_name = "NAME")]
        domain: Option<String>,
    },
    /// Issue or renew the certificate and private key of a node or client
    Issue {
        /// Node id
        #[arg(required_unless_present = "client", conflicts_with = "client")]
        node: Option<u64>,
        /// IP address or host name of the node; can be repeated or comma-separated
        #[arg(
            long,
            value_delimiter = ',',
            required_unless_present = "client",
            conflicts_with = "client"
        )]
        host: Vec<String>,
        /// Client name, consisting of letters, digits and . _ -
        #[arg(long, value_name = "NAME", value_parser = crate::input::parse::file_name)]
        client: Option<String>,
        /// Validity period in days
        #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=3_650))]
        days: u32,
        /// Directory that contains the CA and receives the new files
        #[arg(long, default_value = "tls", value_name = "DIR")]
        dir: PathBuf,
    },
    /// Show the subject, issuer and expiry date of certificates
    Show {
        /// PEM files to read
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
    },
}

pub(super) fn run(output: Output, verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::Init { dir, domain } => init(output, &dir, domain.as_deref()),
        Verb::Issue {
            node: None,
            client: Some(client),
            days,
            dir,
            ..
        } => issue(output, &Subject::Client(client), days, &dir),
        Verb::Issue {
            node, host, days, dir, ..
        } => {
            // Clap requires a node id unless `--client` is given.
            let node = node.unwrap_or_default();
            issue(output, &Subject::Node { node, hosts: host }, days, &dir)
        }
        Verb::Show { files } => show_files(output, &files),
    }
}

fn failed(action: &str) -> impl Fn(muster_tls::Error) -> Failure + '_ {
    move |error| match error {
        muster_tls::Error::Value { .. } => Failure::usage(action, error.to_string()),
        error => Failure::local(action, error.to_string(), exit::FAILED),
    }
}

fn authority(dir: &Path) -> (PathBuf, PathBuf) {
    (dir.join("ca.pem"), dir.join("ca.key"))
}

fn init(output: Output, dir: &Path, domain: Option<&str>) -> Result<(), Failure> {
    let (certificate, key) = authority(dir);
    let created = Authority::create(&certificate, &key, domain).map_err(failed("create a certificate authority"))?;
    let value = json!({
        "domain": created.domain(),
        "certificate": certificate.display().to_string(),
        "key": key.display().to_string(),
    });
    let text = format!(
        "{} is the CA certificate for the cluster domain {}\n{} is the CA's signing key: keep it private, and only on \
         the machine where you issue certificates\nnext, for each node: muster tls issue 1 --host ADDRESS",
        certificate.display(),
        created.domain(),
        key.display()
    );
    output.text(value, &text);
    Ok(())
}

fn issue(output: Output, holder: &Subject, days: u32, dir: &Path) -> Result<(), Failure> {
    let (name, who) = match holder {
        Subject::Node { node, .. } => (format!("node-{node}"), format!("node {node}")),
        Subject::Client(name) => (format!("client-{name}"), format!("client {name}")),
    };
    let action = format!("issue a certificate for {who}");
    if let Subject::Node { node: 0, .. } = holder {
        return Err(Failure::usage(action, "node ids start at 1"));
    }
    let (certificate, key) = authority(dir);
    let authority = Authority::open(&certificate, &key);
    let authority = authority.map_err(|error| {
        let failure = failed(&action)(error);
        if key.exists() {
            failure
        } else {
            failure.with_hint("create a CA with muster tls init, or pass the directory of an existing CA with --dir")
        }
    })?;
    let (certificate_path, key_path) = (dir.join(format!("{name}.pem")), dir.join(format!("{name}.key")));
    let created = authority
        .issue(holder, days, &certificate_path, &key_path)
        .map_err(failed(&action))?;
    let text = format!(
        "{} is valid until {}\ncopy this file, {} and {} to the machine of {who}",
        certificate_path.display(),
        date(created.until),
        key_path.display(),
        certificate.display(),
    );
    let value = json!({
        "certificate": certificate_path.display().to_string(),
        "key": key_path.display().to_string(),
        "authority": certificate.display().to_string(),
        "expires_at": show::rfc3339(created.until),
    });
    output.text(value, &text);
    Ok(())
}

fn show_files(output: Output, files: &[PathBuf]) -> Result<(), Failure> {
    let (mut values, mut rows) = (Vec::new(), Vec::new());
    for file in files {
        for certificate in Certificate::read(file).map_err(failed("show certificates"))? {
            rows.push(row(file, &certificate, SystemTime::now()));
            values.push(value(file, &certificate));
        }
    }
    let headings = ["FILE", "SUBJECT", "HOSTS", "SIGNED BY", "EXPIRES", "REMAINING"];
    output.rows(Value::Array(values), &headings, rows);
    Ok(())
}

fn host_names(certificate: &Certificate) -> Vec<String> {
    let addresses = certificate.addresses.iter().map(ToString::to_string);
    certificate.names.iter().cloned().chain(addresses).collect()
}

fn row(file: &Path, certificate: &Certificate, now: SystemTime) -> Vec<String> {
    let left = certificate.until.duration_since(now);
    vec![
        file.display().to_string(),
        certificate.subject.clone(),
        host_names(certificate).join(" "),
        certificate.issuer.clone(),
        date(certificate.until),
        left.map_or_else(|_| "expired".to_owned(), human::duration),
    ]
}

fn value(file: &Path, certificate: &Certificate) -> Value {
    json!({
        "file": file.display().to_string(),
        "subject": certificate.subject,
        "names": host_names(certificate),
        "uris": certificate.uris,
        "issuer": certificate.issuer,
        "authority": certificate.is_authority,
        "valid_from": show::rfc3339(certificate.from),
        "expires_at": show::rfc3339(certificate.until),
        "sha256": hex::encode(certificate.digest),
    })
}

fn date(at: SystemTime) -> String {
    let text = show::rfc3339(at).unwrap_or_default();
    text.split('T').next().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expired_certificate_is_shown_as_expired() {
        let dir = tempfile::tempdir().unwrap();
        let (certificate, key) = authority(dir.path());
        Authority::create(&certificate, &key, None).unwrap();
        let read = Certificate::read(&certificate).unwrap().remove(0);
        let left = |now| row(&certificate, &read, now).pop().unwrap();
        assert!(left(SystemTime::now()).contains('d'), "{}", left(SystemTime::now()));
        assert_eq!(left(read.until + std::time::Duration::from_secs(1)), "expired");
        assert_eq!(value(&certificate, &read)["authority"], true);
    }
}
