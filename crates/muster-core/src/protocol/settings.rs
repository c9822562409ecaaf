//! Cluster-wide values that `apply` only stores: prices, and the key that signs watch tokens.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::core::Core;
use crate::level::Feature;
use crate::protocol::command::Command;
use crate::protocol::hash::{Effect, digest};
use crate::protocol::ids::Name;
use crate::protocol::reply::{Refusal, Reply};

/// The prices of usage, each in millionths of the currency.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prices {
    /// The currency's code, which is only displayed.
    pub currency: Name,
    /// Per million jobs.
    pub million_jobs: u64,
    /// Per million attempts.
    pub million_attempts: u64,
    /// Per hour of one worker slot.
    pub slot_hour: u64,
    /// Per GiB of payloads.
    pub payload_gib: u64,
    /// Per GiB that is stored for a day.
    pub stored_gib_day: u64,
}

/// A secret key. Its debug output hides the bytes.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SigningKey(pub [u8; 32]);

impl fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SigningKey(…)")
    }
}

/// The single row of these values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingsRow {
    /// The prices.
    pub prices: Prices,
    /// The key that signs watch tokens, once the first token has been created.
    pub token_key: Option<SigningKey>,
}

/// Changes a value that does not affect scheduling.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SettingsCommand {
    /// Replaces all prices.
    SetPrices(Prices),
    /// Stores the key for watch tokens unless there already is one.
    InitTokenKey(SigningKey),
    /// Sets a tenant's history quota.
    SetHistoryQuota {
        /// The tenant.
        tenant: Name,
        /// The quota; 0 removes it.
        bytes_max: u64,
    },
}

impl SettingsCommand {
    /// Returns the feature that the command belongs to.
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
    /// Returns the prices and the signing key.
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
