//! Tests identity provider tokens during key rotation and provider outages.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

use std::time::Duration;

use muster_oidc::{Issuer, Provider, Refusal};
use muster_tests::{IdentityProvider, eventually};
use serde_json::json;

fn follow(issuer: &str) -> Provider {
    let issuer = Issuer {
        address: issuer.to_owned(),
        audiences: vec!["muster".to_owned()],
    };
    let provider = Provider::new(issuer, None).unwrap();
    tokio::spawn(provider.clone().keep());
    provider
}

#[tokio::test]
async fn token_requires_valid_time_audience_issuer_and_signature() {
    let company = IdentityProvider::start().await;
    let provider = follow(&company.issuer);
    assert!(provider.look_again().await, "the first keys are there");

    let good = company.sign(json!({ "sub": "ada", "realm": { "roles": ["a", "b"] }, "https://a.b/c": "d" }));
    for _ in 0..2 {
        let token = provider.check(&good).expect("a good token");
        assert_eq!(token.texts("realm.roles"), ["a", "b"]);
        assert_eq!(token.texts("https://a.b/c"), ["d"]);
        assert!(token.texts("realm").is_empty() && token.texts("none.at.all").is_empty());
    }
    let refused = |claims| provider.check(&company.sign(claims)).expect_err("a bad token");
    assert_eq!(refused(json!({ "exp": 1_700_000_000 })), Refusal::Expired);
    assert!(matches!(refused(json!({ "exp": "soon" })), Refusal::Unsupported(why) if why.contains("exp")));
    assert_eq!(refused(json!({ "nbf": 9_000_000_000_u64 })), Refusal::Early);
    assert_eq!(
        refused(json!({ "aud": ["web", "api"] })),
        Refusal::OtherAudience("web, api".into())
    );
    assert_eq!(
        refused(json!({ "iss": "https://b" })),
        Refusal::OtherIssuer("https://b".into())
    );

    // Reject forgeries: one token's claims with another's signature, and a change to any single character.
    let admin = company.sign(json!({ "sub": "eve" }));
    let (claims, signature) = (
        admin.rsplit_once('.').expect("parts").0,
        good.rsplit_once('.').expect("parts").1,
    );
    assert_eq!(
        provider.check(&format!("{claims}.{signature}")).err(),
        Some(Refusal::Stranger)
    );
    for at in 0..good.len() - 1 {
        let mut forged = good.clone().into_bytes();
        forged[at] = if forged[at] == b'A' { b'B' } else { b'A' };
        let forged = String::from_utf8(forged).expect("text");
        assert!(provider.check(&forged).is_err(), "{forged}");
    }
    for text in ["", "..", "a.b.c", "mst_7_secret"] {
        assert_eq!(provider.check(text).err(), Some(Refusal::Stranger), "{text:?}");
    }
}

#[tokio::test]
async fn new_keys_are_fetched_and_known_keys_survive_outage() {
    let company = IdentityProvider::start().await;
    let provider = follow(&company.issuer);
    assert!(provider.look_again().await);
    let old = company.sign(json!({}));
    company.rotate();
    let new = company.sign(json!({}));
    assert_eq!(provider.check(&new).err(), Some(Refusal::KeyUnknown));
    assert!(provider.look_again().await);
    assert!(provider.check(&new).is_ok() && provider.check(&old).is_ok());

    company.set_down(true);
    let asked = company.calls("/.well-known/openid-configuration");
    assert!(provider.look_again().await, "the second within a minute");
    assert!(!provider.look_again().await, "the third");
    assert_eq!(company.calls("/.well-known/openid-configuration"), asked + 1);
    assert!(provider.check(&new).is_ok(), "known keys go on to count");
}

#[tokio::test]
async fn provider_with_mismatched_issuer_is_not_trusted() {
    let company = IdentityProvider::start().await;
    let provider = follow(&format!("{}/", company.issuer));
    let is_asked = || async { (company.calls("/.well-known/openid-configuration") > 0).then_some(()) };
    eventually("the provider is asked", Duration::from_secs(10), is_asked).await;
    assert_eq!(company.calls("/keys"), 0);
    let token = company.sign(json!({ "iss": format!("{}/", company.issuer) }));
    assert_eq!(provider.check(&token).err(), Some(Refusal::KeysUnavailable));
    for address in ["http://login.example.com", "ftp://a", "login.example.com", ""] {
        assert!(Provider::check_address(address).is_err(), "{address}");
    }
}
