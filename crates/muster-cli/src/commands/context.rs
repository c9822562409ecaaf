//! `muster context …`: manages named connection settings for clusters.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::{Value, json};

use crate::exit;
use crate::failure::Failure;
use crate::input::context::{Context, Contexts};
use crate::input::global::{Access, Format};
use crate::output::Output;

/// `muster context …`
#[derive(Args, Debug)]
pub struct ContextArgs {
    /// Output format
    #[arg(
        long,
        short = 'o',
        global = true,
        value_enum,
        default_value = "table",
        value_name = "FORMAT"
    )]
    pub(super) output: Format,
    #[command(subcommand)]
    verb: Verb,
}

/// Subcommands for contexts.
#[derive(Debug, Subcommand)]
enum Verb {
    /// Create or update a context; omitted options are unchanged
    Set {
        /// Context name, consisting of letters, digits and . _ -
        #[arg(value_parser = crate::input::parse::file_name)]
        name: String,
        #[command(flatten)]
        options: Options,
    },
    /// Set the current context, which commands use when given neither --address nor --context
    Use {
        /// Context name
        name: String,
    },
    /// List contexts, without their keys
    List,
    /// Remove a context; the files that it refers to are not deleted
    Remove {
        /// Context name
        name: String,
    },
}

/// The connection options of a context. Unlike the global options, they are never read from the environment.
#[derive(Args, Debug)]
struct Options {
    /// Address of a node; can be repeated or comma-separated
    #[arg(long, short = 'a', value_delimiter = ',', value_name = "URL")]
    address: Vec<String>,
    /// The tenant to use
    #[arg(long, short = 't', value_name = "NAME")]
    tenant: Option<String>,
    /// Certificate of the CA that signed the nodes' certificates
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// File that contains your API key; alternatively, `muster login` prompts for the key
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// Client certificate, for clusters that require one
    #[arg(long, value_name = "FILE", requires = "certificate_key")]
    certificate: Option<PathBuf>,
    /// Private key of the client certificate
    #[arg(long, value_name = "FILE", requires = "certificate")]
    certificate_key: Option<PathBuf>,
    /// Keyring file for encrypting the jobs that you enqueue and decrypting the jobs that you read
    #[arg(long, value_name = "FILE")]
    keyring: Option<PathBuf>,
}

fn failed(action: &str) -> impl Fn(String) -> Failure + '_ {
    move |message| Failure::local(action, message, exit::FAILED)
}

pub(super) fn run(args: ContextArgs) -> Result<(), Failure> {
    let output = Output::new(args.output);
    let mut contexts = Contexts::read().map_err(failed("read the contexts"))?;
    let action = "save the contexts";
    match args.verb {
        Verb::Set { name, options } => {
            set(&mut contexts, &name, options)?;
            contexts.write().map_err(failed(action))?;
            let text = if contexts.current.as_ref() == Some(&name) {
                format!("context {name} saved")
            } else {
                format!("context {name} saved; to make it the current context: muster context use {name}")
            };
            output.text(json!({ "context": name }), &text);
        }
        Verb::Use { name } => {
            let context = contexts.get(&name).map_err(|error| Failure::usage(action, error))?;
            let text = format!("commands now connect to {}", context.address.join(", "));
            contexts.current = Some(name.clone());
            contexts.write().map_err(failed(action))?;
            output.text(json!({ "context": name }), &text);
            for variable in ["MUSTER_ADDRESS", "MUSTER_CONTEXT", "MUSTER_KEY"] {
                if std::env::var_os(variable).is_some_and(|value| !value.is_empty()) {
                    output.remark(&format!(
                        "{variable} is set and overrides the context; to use the context: unset {variable}"
                    ));
                }
            }
        }
        Verb::List => {
            let rows = contexts
                .named
                .iter()
                .map(|(name, context)| row(&contexts, name, context));
            let values = contexts
                .named
                .iter()
                .map(|(name, context)| value(&contexts, name, context));
            let headings = ["CONTEXT", "ADDRESS", "TENANT", "CA", "KEY FILE", ""];
            output.rows(values.collect::<Value>(), &headings, rows.collect());
        }
        Verb::Remove { name } => {
            contexts.get(&name).map_err(|error| Failure::usage(action, error))?;
            contexts.named.remove(&name);
            let was_current = contexts.current.take_if(|current| *current == name).is_some();
            contexts.write().map_err(failed(action))?;
            let more = if was_current {
                "; commands connect to localhost until you select another context with: muster context use NAME"
            } else {
                ""
            };
            output.text(json!({ "context": name }), &format!("context {name} removed{more}"));
        }
    }
    Ok(())
}

fn set(contexts: &mut Contexts, name: &str, options: Options) -> Result<(), Failure> {
    let action = format!("set the context {name}");
    // Store absolute paths, because later commands can run in other directories.
    let absolute = |path: Option<PathBuf>| path.map(std::path::absolute).transpose();
    let paths = || -> std::io::Result<_> {
        Ok(Context {
            address: options.address,
            tenant: options.tenant,
            ca: absolute(options.ca)?,
            key_file: absolute(options.key_file)?,
            certificate: absolute(options.certificate)?,
            certificate_key: absolute(options.certificate_key)?,
            keyring: absolute(options.keyring)?,
            ..Context::default()
        })
    };
    let given = paths().map_err(|error| Failure::usage(&action, error.to_string()))?;
    let context = given.or(contexts.named.get(name).cloned().unwrap_or_default());
    if context.address.is_empty() {
        return Err(Failure::usage(&action, "--address is required for a new context"));
    }
    // Reject settings that no client could use.
    Access(context.clone()).client(Duration::ZERO)?;
    contexts.named.insert(name.to_owned(), context);
    Ok(())
}

fn row(contexts: &Contexts, name: &str, context: &Context) -> Vec<String> {
    let path = |path: &Option<PathBuf>| path.as_ref().map_or_default(|path| path.display().to_string());
    let is_current = contexts.current.as_deref() == Some(name);
    vec![
        name.to_owned(),
        context.address.join(" "),
        context.tenant.clone().unwrap_or_default(),
        path(&context.ca),
        path(&context.key_file.clone().or_else(|| context.login.clone())),
        if is_current { "current" } else { "" }.to_owned(),
    ]
}

fn value(contexts: &Contexts, name: &str, context: &Context) -> Value {
    json!({
        "name": name,
        "current": contexts.current.as_deref() == Some(name),
        "address": context.address,
        "tenant": context.tenant,
        "ca": context.ca,
        "key_file": context.key_file,
        "login": context.login,
        "certificate": context.certificate,
        "keyring": context.keyring,
    })
}
