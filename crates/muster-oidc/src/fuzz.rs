//! Fuzz targets for JSON Web Tokens, which any caller can send, and for signing key sets, which an identity provider
//! sends.

#![allow(clippy::expect_used, reason = "the fuzzer detects panics")]

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::json;

use crate::keys::{Key, KeySet};
use crate::provider::Issuer;
use crate::token::{Refusal, Token, expiry};

/// A fuzz target: its name, and a function that must not panic on any input.
pub type Target = (&'static str, fn(&[u8]));

/// The fuzz targets of this crate.
pub const TARGETS: &[Target] = &[("oidc-token", token), ("oidc-claims", claims), ("oidc-keys", key_set)];

fn signer(seed: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).expect("any seed is valid")
}

fn keys(seed: u8) -> Vec<Key> {
    let x = URL_SAFE_NO_PAD.encode(signer(seed).public_key());
    let set = json!({ "keys": [{ "kty": "OKP", "crv": "Ed25519", "x": x }] });
    serde_json::from_value::<KeySet>(set).expect("a valid key set").read()
}

fn sign(claims: &[u8]) -> String {
    let header = URL_SAFE_NO_PAD.encode(r#"{"alg":"EdDSA"}"#);
    let signed = format!("{header}.{}", URL_SAFE_NO_PAD.encode(claims));
    format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signer(1).sign(signed.as_bytes())))
}

fn check(text: &str, keys: &[Key]) -> Result<Token, Refusal> {
    let (address, audiences) = ("i".to_owned(), vec!["a".to_owned()]);
    Token::check(text, &Issuer { address, audiences }, keys)
}

/// Fuzz target that validates the input as a token against a key that has signed no input, so it must always be
/// rejected.
fn token(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    expiry(&text);
    assert!(check(&text, &keys(2)).is_err());
}

/// Fuzz target for a token's claims. Signs the input, to reach the code behind the signature check.
fn claims(bytes: &[u8]) {
    if let Ok(token) = check(&sign(bytes), &keys(1)) {
        assert_eq!(token.texts("iss"), ["i"]);
        assert!(token.texts("scope").iter().all(|scope| bytes.len() > scope.len()));
        token.texts("a.b.c.d");
        token.holder();
    }
}

fn key_set(bytes: &[u8]) {
    let Ok(set) = serde_json::from_slice::<KeySet>(bytes) else {
        return;
    };
    for key in set.read() {
        for algorithm in ["RS256", "PS512", "ES256", "ES384", "EdDSA"] {
            key.verifies(algorithm, b"message", &[1; 64]);
        }
        assert!(!key.verifies("none", b"message", b""));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    include!("../../../tests/fuzz/replay.rs");

    fn seeds() -> Vec<(&'static str, Vec<u8>)> {
        let valid =
            r#"{"iss":"i","aud":["a"],"exp":9e9,"nbf":1,"scope":"x y","a.b":{"c":{"d":["e"]}},"email_verified":true}"#;
        assert!(check(&sign(valid.as_bytes()), &keys(1)).is_ok());
        let nested = format!(r#"{{"iss":"i","keys":{}"#, "[".repeat(3_000));
        let set = r#"{"keys":[{"kty":"RSA","n":"AAEC","e":"AQAB","kid":"1"},{"kty":"EC","crv":"P-256","x":"AA","y":"AA"},
            {"kty":"OKP","crv":"Ed25519","x":"AA","use":"sig","alg":"EdDSA"}]}"#;
        vec![
            ("oidc-token", sign(valid.as_bytes()).into()),
            ("oidc-token", sign(nested.as_bytes()).into()),
            ("oidc-claims", valid.into()),
            (
                "oidc-claims",
                r#"{"iss":"i","client_id":"a","exp":1e308,"nbf":-1}"#.into(),
            ),
            ("oidc-claims", nested.clone().into()),
            ("oidc-keys", set.into()),
            ("oidc-keys", nested.into()),
        ]
    }
}
