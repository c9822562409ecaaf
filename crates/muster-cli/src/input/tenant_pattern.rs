//! The option `--tenants`, with which a command applies to many tenants.

use clap::Args;

/// An optional pattern for the tenants that a command applies to.
#[derive(Args, Debug, Default)]
pub struct TenantPattern {
    /// Apply the command to all tenants that match this pattern, e.g. 'customer-*' or '*' [default: only --tenant]
    #[arg(long, value_name = "PATTERN", value_parser = pattern)]
    pub(crate) tenants: Option<String>,
}

impl TenantPattern {
    pub(crate) fn get(&self) -> Option<&str> {
        self.tenants.as_deref()
    }
}

/// Parses a tenant's name, or a prefix followed by `*`.
pub(crate) fn pattern(text: &str) -> Result<String, String> {
    let is_name_part = |character: char| character.is_ascii_alphanumeric() || "._-".contains(character);
    if text.is_empty() || !text.strip_suffix('*').unwrap_or(text).chars().all(is_name_part) {
        return Err(format!(
            "{text:?} is neither a tenant's name nor a prefix followed by *; use '*' for all tenants"
        ));
    }
    Ok(text.to_owned())
}

/// Returns whether a tenant matches a pattern. The system tenant matches none.
pub(crate) fn matches(pattern: &str, tenant: &str) -> bool {
    tenant != "_system" && (pattern.strip_suffix('*')).map_or(tenant == pattern, |prefix| tenant.starts_with(prefix))
}
