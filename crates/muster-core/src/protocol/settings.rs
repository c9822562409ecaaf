//! Cluster-wide values that the state machine stores but does not use: prices for usage reports, and the key that signs
//! watch tokens.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::core::Core;
use crate::level::Feature;
use crate::protocol::command::Command;
use crate::protocol::hash::{Effect, digest};
use crate::protocol::ids::Name;
use crate::protocol::reply::{Refusal, Reply};

/// The prices with which tenants' usage is converted to costs, each in millionths of a currency unit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prices {
    /// The currency's code, which is only displayed.
    pub currency: Name,
    /// The price per million jobs.
    pub million_jobs: u64,
    /// The price per million attempts.
    pub million_attempts: u64,
    /// The price per hour of one worker slot.
    pub slot_hour: u64,
    /// The price per GiB of payloads.
    pub payload_gib: u64,
    /// The price per GiB that is stored for a day.
    pub stored_gib_day: u64,
}

/// The secret key that signs watch tokens. Its debug output hides the bytes.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SigningKey(pub [u8; 32]);

impl fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SigningKey(…)")
    }
}

/// The cluster's single stored row of usage prices and the key that signs watch tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingsRow {
    /// The prices with which tenants' usage is converted to costs.
    pub prices: Prices,
    /// The key that signs watch tokens, once the first token has been created.
    pub token_key: Option<SigningKey>,
}

/// A command that changes a setting that does not affect scheduling: usage prices, the key for watch tokens, or a
/// tenant's history quota.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SettingsCommand {
    /// Replaces all prices with which tenants' usage is converted to costs.
    SetPrices(Prices),
    /// Stores the key that signs watch tokens, unless there already is one.
    InitTokenKey(SigningKey),
    /// Sets a tenant's quota on the total size of its finished jobs in the history.
    SetHistoryQuota {
        /// The tenant to which the quota applies.
        tenant: Name,
        /// The maximum total size of the tenant's finished jobs, in bytes; 0 removes the quota.
        bytes_max: u64,
    },
}

impl SettingsCommand {
    /// Returns the feature that the cluster must have activated to apply this command.
    pub(crate) fn feature(&self) -> Feature {
        match self {
            Self::SetPrices(_) => Feature::Prices,
            Self::InitTokenKey(_) => Feature::WatchTokens,
            Self::SetHistoryQuota { .. } => Feature::HistoryQuotas,
        }
    }
}

impl From<SettingsCommand> for Command {
    fn from(command: SettingsCommand) -> Self {
        Self::Settings(Box::new(command))
    }
}

impl Core {
    /// Returns the cluster's usage prices and the key that signs watch tokens.
    pub fn settings(&self) -> SettingsRow {
        self.settings.get(&()).cloned().unwrap_or_default()
    }

    pub(crate) fn settings_command(&mut self, command: SettingsCommand) -> Result<Reply, Refusal> {
        self.needs(command.feature())?;
        let (mut row, command_digest) = (self.settings(), digest(&command));
        match command {
            SettingsCommand::SetPrices(prices) => row.prices = prices,
            SettingsCommand::InitTokenKey(key) => row.token_key = row.token_key.or(Some(key)),
            SettingsCommand::SetHistoryQuota { tenant, bytes_max } => self.set_history_quota(&tenant, bytes_max)?,
        }
        self.effects.note(Effect::SettingsSet, command_digest, 0);
        self.settings.insert(row);
        Ok(Reply::Done)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Harness;

    #[test]
    fn first_token_key_is_not_replaced() {
        let mut bed = Harness::new();
        for byte in [1, 2] {
            bed.one(SettingsCommand::InitTokenKey(SigningKey([byte; 32])).into());
        }
        bed.one(SettingsCommand::SetPrices(Prices::default()).into());
        assert_eq!(bed.core.settings().token_key, Some(SigningKey([1; 32])));
    }
}
