//! Reads and changes the unit prices from which usage reports compute costs.

use muster_core::{Prices, SettingsCommand};
use muster_proto::v1;

use crate::api::Api;
use crate::caller::Caller;
use crate::errors::{Error, Reason, Violation};
use crate::validate;

/// The number of stored units per unit of currency. Prices are stored in millionths.
const PARTS: f64 = 1e6;
const PRICE_MAX: f64 = 1e9;
const CURRENCY_BYTES_MAX: usize = 8;

pub(super) fn prices_to_proto(prices: &Prices) -> v1::Prices {
    let price = |parts: u64| Some(parts as f64 / PARTS);
    v1::Prices {
        currency: Some(prices.currency.to_string()),
        million_jobs: price(prices.million_jobs),
        million_attempts: price(prices.million_attempts),
        slot_hour: price(prices.slot_hour),
        payload_gib: price(prices.payload_gib),
        stored_gib_day: price(prices.stored_gib_day),
    }
}

fn changed(current: Prices, changes: v1::Prices) -> Result<Prices, Violation> {
    let price = |field: &str, given: Option<f64>, current: u64| match given {
        None => Ok(current),
        Some(price) if (0.0..=PRICE_MAX).contains(&price) => Ok((price * PARTS).round() as u64),
        Some(price) => Err(Violation::new(
            Reason::OutOfRange,
            format!("prices.{field}"),
            validate::shown(&price.to_string()),
            "0 to 1,000,000,000",
        )),
    };
    let currency = match changes.currency {
        None => current.currency,
        Some(code) if code.len() <= CURRENCY_BYTES_MAX && code.bytes().all(|byte| byte.is_ascii_alphanumeric()) => {
            code.into()
        }
        Some(code) => {
            let allowed = "up to 8 letters or digits, such as USD";
            return Err(Violation::new(
                Reason::OutOfRange,
                "prices.currency",
                validate::shown(&code),
                allowed,
            ));
        }
    };
    Ok(Prices {
        currency,
        million_jobs: price("million_jobs", changes.million_jobs, current.million_jobs)?,
        million_attempts: price("million_attempts", changes.million_attempts, current.million_attempts)?,
        slot_hour: price("slot_hour", changes.slot_hour, current.slot_hour)?,
        payload_gib: price("payload_gib", changes.payload_gib, current.payload_gib)?,
        stored_gib_day: price("stored_gib_day", changes.stored_gib_day, current.stored_gib_day)?,
    })
}

impl Api {
    pub(super) fn prices(&self) -> Prices {
        self.raft().read(|core| core.settings().prices)
    }

    pub(crate) async fn get_prices(
        &self,
        caller: Caller,
        _: v1::GetPricesRequest,
    ) -> Result<v1::GetPricesResponse, Error> {
        self.linearize(caller.deadline).await?;
        Ok(v1::GetPricesResponse {
            prices: Some(prices_to_proto(&self.prices())),
        })
    }

    pub(crate) async fn set_prices(
        &self,
        caller: Caller,
        request: v1::SetPricesRequest,
    ) -> Result<v1::SetPricesResponse, Error> {
        self.linearize(caller.deadline).await?;
        let prices = changed(self.prices(), request.prices.unwrap_or_default())?;
        let response = v1::SetPricesResponse {
            prices: Some(prices_to_proto(&prices)),
        };
        self.propose_admin(SettingsCommand::SetPrices(prices).into(), caller)
            .await?;
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_valid_prices_change() {
        let current = Prices {
            million_jobs: 7,
            ..Prices::default()
        };
        let with = |price| {
            changed(
                current.clone(),
                v1::Prices {
                    slot_hour: Some(price),
                    ..v1::Prices::default()
                },
            )
        };
        assert_eq!(
            with(0.04).unwrap(),
            Prices {
                slot_hour: 40_000,
                ..current.clone()
            }
        );
        for price in [-0.01, f64::NAN, f64::INFINITY, 2e9] {
            assert_eq!(with(price).unwrap_err().field, "prices.slot_hour");
        }
    }
}
