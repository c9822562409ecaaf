//! `muster context …`: clusters by name.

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
    /// A table for people, or JSON for scripts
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

/// What to do with contexts.
#[derive(Debug, Subcommand)]
enum Verb {
    /// Keep where a cluster is under a name; what is not given stays as it is
    Set {
        /// The name; of letters, digits and . _ -
        #[arg(value_parser = crate::input::parse::file_name)]
        name: String,
        #[command(flatten)]
        options: Options,
    },
    /// Have commands use it that name neither an address nor a context
    Use {
        /// The name
        name: String,
    },
    /// All of them, without keys
    List,
    /// Forget one; files that it names stay
    Remove {
        /// The name
        name: String,
    },
}

/// As the options of all client commands; none of it comes from the environment.
#[derive(Args, Debug)]
struct Options {
    /// A node of the cluster; repeat it or separate with commas
    #[arg(long, short = 'a', value_delimiter = ',', value_name = "URL")]
    address: Vec<String>,
    /// The tenant to act for
    #[arg(long, short = 't', value_name = "NAME")]
    tenant: Option<String>,
    /// Certificates of the authority that the nodes have theirs from
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// File with the key that says who you are; `muster login` asks for the key instead
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// Your own certificate, for clusters that want one
    #[arg(long, value_name = "FILE", requires = "certificate_key")]
    certificate: Option<PathBuf>,
    /// Its key
    #[arg(long, value_name = "FILE", requires = "certificate")]
    certificate_key: Option<PathBuf>,
    /// Keys that encrypt the jobs you enqueue and decrypt those you look at
    #[arg(long, value_name = "FILE")]
    keyring: Option<PathBuf>,
}

fn failed(action: &str) -> impl Fn(String) -> Failure + '_ {
    move |message| Failure::local(action, message, exit::FAILED)
}

pub(super) fn run(args: ContextArgs) -> Result<(), Failure> {
    let output = Output::new(args.output);
    let mut contexts = Contexts::read().map_err(failed("read the contexts"))?;
    let action = "keep the contexts";
    match args.verb {
        Verb::Set { name, options } => {
            set(&mut contexts, &name, options)?;
            contexts.write().map_err(failed(action))?;
            let text = if contexts.current.as_ref() == Some(&name) {
                format!("context {name} is kept")
            } else {
                format!("context {name} is kept; for all commands from now on: muster context use {name}")
            };
            output.text(json!({ "context": name }), &text);
        }
        Verb::Use { name } => {
            let context = contexts.get(&name).map_err(|error| Failure::usage(action, error))?;
            let text = format!("commands go to {} from now on", context.address.join(", "));
            contexts.current = Some(name.clone());
            contexts.write().map_err(failed(action))?;
            output.text(json!({ "context": name }), &text);
            for variable in ["MUSTER_ADDRESS", "MUSTER_CONTEXT", "MUSTER_KEY"] {
                if std::env::var_os(variable).is_some_and(|value| !value.is_empty()) {
                    output.remark(&format!(
                        "{variable} is set and goes before the context: unset {variable}"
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
                "; commands go to this machine again, until you choose another one: muster context use NAME"
            } else {
                ""
            };
            output.text(
                json!({ "context": name }),
                &format!("context {name} is forgotten{more}"),
            );
        }
    }
    Ok(())
}

fn set(contexts: &mut Contexts, name: &str, options: Options) -> Result<(), Failure> {
    let action = format!("set the context {name}");
    // Commands run in other folders.
    let whole = |path: Option<PathBuf>| path.map(std::path::absolute).transpose();
    let paths = || -> std::io::Result<_> {
        Ok(Context {
            address: options.address,
            tenant: options.tenant,
            ca: whole(options.ca)?,
            key_file: whole(options.key_file)?,
            certificate: whole(options.certificate)?,
            certificate_key: whole(options.certificate_key)?,
            keyring: whole(options.keyring)?,
            ..Context::default()
        })
    };
    let given = paths().map_err(|error| Failure::usage(&action, error.to_string()))?;
    let context = given.or(contexts.named.get(name).cloned().unwrap_or_default());
    if context.address.is_empty() {
        return Err(Failure::usage(&action, "--address is missing: where is the cluster?"));
    }
    // What no client could use is refused now.
    Access(context.clone()).client(Duration::ZERO)?;
    contexts.named.insert(name.to_owned(), context);
    Ok(())
}

fn row(contexts: &Contexts, name: &str, context: &Context) -> Vec<String> {
    let path = |path: &Option<PathBuf>| path.as_ref().map(|path| path.display().to_string()).unwrap_or_default();
    let is_current = contexts.current.as_deref() == Some(name);
    vec![
        name.to_owned(),
        context.address.join(" "),
        context.tenant.clone().unwrap_or_default(),
        path(&context.ca),
        path(&context.key_file.clone().or_else(|| context.login.clone())),
        if is_current { "in use" } else { "" }.to_owned(),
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
