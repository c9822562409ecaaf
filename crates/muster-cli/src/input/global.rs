//! The options that all client commands share: the cluster's address, the tenant, credentials and the output format.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{FalseyValueParser, NonEmptyStringValueParser, ValueParser};
use clap::{Arg, Args, ValueEnum};
use muster_client::{Client, ClientBuilder, Keyring, direct};

use crate::failure::Failure;
use crate::input::context::{self, Context, Contexts};
use crate::input::parse;

/// Default timeout of a call, including its retries.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// The help heading of the global options, which are listed after a command's own options.
const HEADING: &str = "Global options";

/// The default cluster address.
const DEFAULT_ADDRESS: &str = "http://127.0.0.1:7001";

/// Options of all client commands. Omitted options are taken from the context.
#[derive(Args, Clone, Debug)]
pub struct Global {
    /// Address of any node in the cluster; can be repeated or comma-separated [default: http://127.0.0.1:7001]
    #[arg(
        long,
        short = 'a',
        global = true,
        help_heading = HEADING,
        env = "MUSTER_ADDRESS",
        value_delimiter = ',',
        value_name = "URL"
    )]
    pub address: Vec<String>,
    /// Connect only to the given addresses, not to those that the cluster reports; useful behind a load balancer
    #[arg(long, global = true, help_heading = HEADING, env = "MUSTER_NO_DISCOVERY", value_parser = FalseyValueParser::new())]
    pub no_discovery: bool,
    /// The tenant to use [default: default]
    #[arg(long, short = 't', global = true, help_heading = HEADING, env = "MUSTER_TENANT", value_name = "NAME")]
    pub tenant: Option<String>,
    /// Certificate of the CA that signed the nodes' certificates, for https:// [default: the system's trusted CAs]
    #[arg(long, global = true, help_heading = HEADING, env = "MUSTER_CA", value_name = "FILE")]
    pub ca: Option<PathBuf>,
    /// File that contains your API key; alternatively, set MUSTER_KEY to the key itself
    #[arg(long, global = true, help_heading = HEADING, value_name = "FILE")]
    pub key_file: Option<PathBuf>,
    /// The context to use, as saved by `muster context set` [default: the one selected by `muster context use`]
    #[arg(long, global = true, help_heading = HEADING, env = "MUSTER_CONTEXT", value_name = "NAME")]
    pub context: Option<String>,
    /// Keyring file for encrypting the jobs that you enqueue and decrypting the jobs that you read
    #[arg(long, global = true, help_heading = HEADING, env = "MUSTER_KEYRING", value_name = "FILE")]
    pub keyring: Option<PathBuf>,
    /// Output format
    #[arg(
        long,
        short = 'o',
        global = true,
        help_heading = HEADING,
        value_enum,
        default_value = "table",
        value_name = "FORMAT"
    )]
    pub output: Format,
    /// Time limit for the call, retries included, e.g. 500ms, 10s, 2m [default: 10s; `job wait`: none]
    #[arg(long, global = true, help_heading = HEADING, value_parser = parse::duration, value_name = "DURATION")]
    pub timeout: Option<Duration>,
}

/// How results are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// For people.
    #[value(help = NO_HELP)]
    Table,
    /// For scripts.
    #[value(help = NO_HELP)]
    Json,
}

/// Suppresses the help text of a value. With per-value help, clap would print every option on several lines.
const NO_HELP: Option<&'static str> = None;

/// Makes every option and argument of a command and its subcommands reject an empty string. Otherwise, with an unset
/// variable, `--key "$ORDER"` would mean no key, and `--queue "$QUEUE"` would mean all queues.
///
/// Two kinds of option are exempt: options whose default is an empty string, such as notes, and options that can be set
/// by an environment variable, because an empty variable is commonly treated as unset.
pub fn reject_empty_values(command: clap::Command) -> clap::Command {
    let text = format!("{:?}", ValueParser::string());
    let strict = |arg: Arg| {
        let is_text = arg.get_action().takes_values() && format!("{:?}", arg.get_value_parser()) == text;
        let may_be_empty = arg.get_env().is_some() || arg.get_default_values().iter().any(|value| value.is_empty());
        if is_text && !may_be_empty {
            arg.value_parser(NonEmptyStringValueParser::new())
        } else {
            arg
        }
    };
    command.mut_args(strict).mut_subcommands(reject_empty_values)
}

impl Global {
    /// Returns the timeout of a call, including its retries.
    pub(crate) fn deadline(&self) -> Duration {
        self.timeout.unwrap_or(DEFAULT_TIMEOUT)
    }

    /// Returns the name of the saved connection settings that `--context` or `MUSTER_CONTEXT` selects. An empty name
    /// selects none.
    pub(crate) fn context(&self) -> Option<&str> {
        self.context.as_deref().filter(|name| !name.is_empty())
    }

    /// Resolves the cluster's addresses and the credentials from the command-line options, the environment and the
    /// user's saved contexts.
    pub(crate) fn access(&self) -> Result<Access, Failure> {
        let address = self.address.iter().map(|address| address.trim().to_owned());
        let address: Vec<_> = address.filter(|address| !address.is_empty()).collect();
        if address.is_empty() && !self.address.is_empty() {
            let message = format!("--address (or MUSTER_ADDRESS) is empty; omit it to use {DEFAULT_ADDRESS}");
            return Err(Failure::usage(ACTION, message));
        }
        let given = Context {
            address,
            tenant: self.tenant.clone(),
            ca: self.ca.clone().filter(|file| !file.as_os_str().is_empty()),
            key_file: self.key_file.clone(),
            keyring: self.keyring.clone().filter(|file| !file.as_os_str().is_empty()),
            ..Context::default()
        };
        let contexts = Contexts::read().map_err(|error| Failure::usage(ACTION, error))?;
        let chosen = contexts.choose(given, self.context());
        let mut chosen = chosen.map_err(|error| Failure::usage(ACTION, error))?;
        chosen.no_discovery = self.no_discovery;
        if std::env::var_os(KEY).is_some_and(|key| !key.is_empty()) {
            // The client library reads the key from the environment, which overrides the context's credentials but not
            // `--key-file`.
            chosen.key_file.clone_from(&self.key_file);
            chosen.login = None;
        }
        Ok(Access(chosen))
    }
}

const ACTION: &str = "read the command line";
/// The environment variable that holds the API key. There is no option for the key itself, because other users can see
/// a command line.
pub(crate) const KEY: &str = "MUSTER_KEY";

/// The resolved connection settings from which a command creates its clients.
#[derive(Clone, Debug)]
pub(crate) struct Access(pub(crate) Context);

impl Access {
    /// Loads the token of an identity provider login, if there is one, and renews it if necessary.
    pub(crate) async fn renewed(mut self) -> Result<Self, Failure> {
        if let Some(file) = &self.0.login {
            self.0.token = Some(context::token(file).await?);
        }
        Ok(self)
    }

    /// If a keyring is in use and no tenant was specified, requests the tenant of the API key or certificate from the
    /// cluster. The tenant must be known because encrypted data is bound to it.
    pub(crate) async fn with_tenant(mut self, deadline: Duration) -> Result<Self, Failure> {
        if self.0.keyring.is_some() && self.0.tenant.is_none() {
            let plain = Self(Context {
                keyring: None,
                ..self.0.clone()
            });
            let client = plain.client(deadline)?;
            if client.leaves_tenant_open() {
                let chosen = client.chosen_tenant().await;
                self.0.tenant = Some(chosen.map_err(|error| Failure::new("look up the tenant of your key", error))?);
            }
        }
        Ok(self)
    }

    fn addresses(&self) -> Vec<String> {
        match self.0.address.as_slice() {
            [] => vec![DEFAULT_ADDRESS.to_owned()],
            given => given.to_vec(),
        }
    }

    /// Returns the URL for a member's `host:port` address, using the same scheme as the configured addresses.
    fn node_url(&self, node: &str) -> String {
        let is_encrypted = self.0.address.iter().any(|address| address.starts_with("https://"));
        let scheme = if is_encrypted { "https" } else { "http" };
        format!("{scheme}://{node}")
    }

    /// Returns a client that connects on its first call.
    pub(crate) fn client(&self, deadline: Duration) -> Result<Client, Failure> {
        connect(self.builder(self.addresses(), deadline)?)
    }

    /// Returns a client that authenticates with `key`, so that a login can verify the key before saving it.
    pub(crate) fn client_with_key(&self, key: &str, deadline: Duration) -> Result<Client, Failure> {
        connect(self.builder(self.addresses(), deadline)?.key(key))
    }

    /// Returns a client that connects to the given node first.
    pub(crate) fn client_at(&self, node: &str, deadline: Duration) -> Result<Client, Failure> {
        connect(self.builder(vec![self.node_url(node)], deadline)?)
    }

    /// Returns a client that uses the given nodes in addition to the configured addresses.
    pub(crate) fn client_among(&self, nodes: &[String], deadline: Duration) -> Result<Client, Failure> {
        let nodes = nodes.iter().map(|node| self.node_url(node));
        connect(self.builder(self.addresses().into_iter().chain(nodes).collect(), deadline)?)
    }

    /// Returns the settings with which the outbox relay connects to the cluster. The relay also trusts the bundled root
    /// certificates, for container images without a trust store.
    pub(crate) fn direct(&self, deadline: Duration) -> Result<direct::Cluster, Failure> {
        let settings = self.builder(self.addresses(), deadline)?;
        direct::Cluster::new(settings, muster_tls::BUNDLED_ROOTS).map_err(|error| Failure::new(ACTION, error))
    }

    fn builder(&self, addresses: Vec<String>, deadline: Duration) -> Result<ClientBuilder, Failure> {
        let mut client = Client::builder()
            .addresses(addresses)
            .deadline(deadline)
            .discovery(!self.0.no_discovery);
        if let Some(tenant) = &self.0.tenant {
            client = client.tenant(tenant);
        }
        if let Some(ca) = &self.0.ca {
            client = client.ca(ca);
        }
        if let Some(token) = &self.0.token {
            client = client.key(token);
        }
        if let Some(key) = &self.0.key_file {
            client = client.key_file(key);
        }
        if let (Some(certificate), Some(key)) = (&self.0.certificate, &self.0.certificate_key) {
            client = client.client_certificate(certificate, key);
        }
        if let Some(file) = &self.0.keyring {
            client = client.keyring(Keyring::read(file).map_err(|error| Failure::new(ACTION, error))?);
        }
        Ok(client)
    }
}

fn connect(client: ClientBuilder) -> Result<Client, Failure> {
    client.connect_lazy().map_err(|error| Failure::new(ACTION, error))
}
