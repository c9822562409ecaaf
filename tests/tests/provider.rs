//! Tests identity provider tokens during key rotation and provider outages.

#![allow(clippy::unwrap_used, reason = "test helpers")]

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
    tokio::spawn(provider.clone().refresh_periodically());
    provider
}

#[tokio::test]
async fn token_requires_valid_time_audience_issuer_and_signature() {
    let idp = IdentityProvider::start().await;
    let provider = follow(&idp.issuer);
    assert!(provider.refresh_keys().await, "the first keys are there");

    let good = idp.sign(json!({ "sub": "ada", "realm": { "roles": ["a", "b"] }, "https://a.b/c": "d" }));
    for _ in 0..2 {
        let token = provider.check(&good).expect("a good token");
        assert_eq!(token.texts("realm.roles"), ["a", "b"]);
        assert_eq!(token.texts("https://a.b/c"), ["d"]);
        assert!(token.texts("realm").is_empty() && token.texts("none.at.all").is_empty());
    }
    let rejection = |claims| provider.check(&idp.sign(claims)).expect_err("a bad token");
    assert_eq!(rejection(json!({ "exp": 1_700_000_000 })), Refusal::Expired);
    assert!(matches!(rejection(json!({ "exp": "soon" })), Refusal::Unsupported(why) if why.contains("exp")));
    assert_eq!(rejection(json!({ "nbf": 9_000_000_000_u64 })), Refusal::Early);
    assert_eq!(
        rejection(json!({ "aud": ["web", "api"] })),
        Refusal::OtherAudience("web, api".into())
    );
    assert_eq!(
        rejection(json!({ "iss": "https://b" })),
        Refusal::OtherIssuer("https://b".into())
    );

    // Reject forgeries: one token's claims with another's signature, and a change to any single character.
    let admin = idp.sign(json!({ "sub": "eve" }));
    let (claims, signature) = (
        admin.rsplit_once('.').expect("parts").0,
        good.rsplit_once('.').expect("parts").1,
    );
    assert_eq!(
        provider.check(&format!("{claims}.{signature}")).err(),
        Some(Refusal::Invalid)
    );
    for at in 0..good.len() - 1 {
        let mut forged = good.clone().into_bytes();
        forged[at] = if forged[at] == b'A' { b'B' } else { b'A' };
        let forged = String::from_utf8(forged).expect("text");
        assert!(provider.check(&forged).is_err(), "{forged}");
    }
    for text in ["", "..", "a.b.c", "mst_7_secret"] {
        assert_eq!(provider.check(text).err(), Some(Refusal::Invalid), "{text:?}");
    }
}

#[tokio::test]
async fn new_keys_are_fetched_and_known_keys_survive_outage() {
    let idp = IdentityProvider::start().await;
    let provider = follow(&idp.issuer);
    assert!(provider.refresh_keys().await);
    let old = idp.sign(json!({}));
    idp.rotate();
    let new = idp.sign(json!({}));
    assert_eq!(provider.check(&new).err(), Some(Refusal::KeyUnknown));
    assert!(provider.refresh_keys().await);
    assert!(provider.check(&new).is_ok() && provider.check(&old).is_ok());

    idp.set_down(true);
    let asked = idp.calls("/.well-known/openid-configuration");
    assert!(provider.refresh_keys().await, "the second within a minute");
    assert!(!provider.refresh_keys().await, "the third");
    assert_eq!(idp.calls("/.well-known/openid-configuration"), asked + 1);
    assert!(provider.check(&new).is_ok(), "cached keys remain valid");
}

#[tokio::test]
async fn provider_with_mismatched_issuer_is_not_trusted() {
    let idp = IdentityProvider::start().await;
    let provider = follow(&format!("{}/", idp.issuer));
    let is_asked = || async { (idp.calls("/.well-known/openid-configuration") > 0).then_some(()) };
    eventually("the provider receives a request", Duration::from_secs(10), is_asked).await;
    assert_eq!(idp.calls("/keys"), 0);
    let token = idp.sign(json!({ "iss": format!("{}/", idp.issuer) }));
    assert_eq!(provider.check(&token).err(), Some(Refusal::KeysUnavailable));
    for address in ["http://login.example.com", "ftp://a", "login.example.com", ""] {
        assert!(Provider::check_address(address).is_err(), "{address}");
    }
}
