//! An identity provider's signing keys (RFC 7517) and their algorithms (RFC 7518).
//!
//! Only public-key algorithms are supported. With `none` or HMAC, anyone who can verify a token could also forge one.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::{
    ECDSA_P256_SHA256_FIXED, ECDSA_P384_SHA384_FIXED, ED25519, RSA_PKCS1_2048_8192_SHA256, RSA_PKCS1_2048_8192_SHA384,
    RSA_PKCS1_2048_8192_SHA512, RSA_PSS_2048_8192_SHA256, RSA_PSS_2048_8192_SHA384, RSA_PSS_2048_8192_SHA512,
    RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm,
};
use serde::Deserialize;
use serde_json::Value;

/// Maximum number of keys read from an identity provider's key set; the rest are ignored. Providers typically have two
/// or three.
const KEYS_MAX: usize = 100;

/// A JSON Web Key Set, as sent by an identity provider.
#[derive(Clone, Debug, PartialEq, Deserialize)]
pub(crate) struct KeySet {
    keys: Vec<Value>,
}

#[derive(Deserialize)]
struct Sent {
    kty: String,
    kid: Option<String>,
    #[serde(rename = "use")]
    purpose: Option<String>,
    alg: Option<String>,
    crv: Option<String>,
    n: Option<String>,
    e: Option<String>,
    x: Option<String>,
    y: Option<String>,
}

/// A public key that verifies the signatures of an identity provider's tokens.
pub(crate) struct Key {
    id: Option<String>,
    /// The only signature algorithm allowed for this key, if the identity provider specifies one.
    algorithm: Option<String>,
    public: Public,
}

enum Public {
    /// An RSA key, which can be used with several algorithms.
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    /// An elliptic curve key, with the name of the only signature algorithm that its curve allows.
    Curve(&'static str, UnparsedPublicKey<Vec<u8>>),
}

impl KeySet {
    /// Returns the usable signing keys. A provider may also publish other keys, for example for encryption.
    pub(crate) fn read(&self) -> Vec<Key> {
        self.keys.iter().take(KEYS_MAX).filter_map(Key::read).collect()
    }
}

impl Key {
    fn read(value: &Value) -> Option<Self> {
        let sent = Sent::deserialize(value).ok()?;
        let is_for_signatures = sent.purpose.as_deref().is_none_or(|purpose| purpose == "sig");
        is_for_signatures.then_some(())?;
        let curve = |name, algorithm: &'static dyn VerificationAlgorithm, key| {
            Public::Curve(name, UnparsedPublicKey::new(algorithm, key))
        };
        // ring expects an uncompressed point: the tag byte 4, followed by both coordinates.
        let point = || Some([vec![4], bytes(sent.x.as_ref())?, bytes(sent.y.as_ref())?].concat());
        let public = match (&*sent.kty, sent.crv.as_deref()) {
            ("RSA", _) => Public::Rsa(RsaPublicKeyComponents {
                n: number(sent.n.as_ref())?,
                e: number(sent.e.as_ref())?,
            }),
            ("EC", Some("P-256")) => curve("ES256", &ECDSA_P256_SHA256_FIXED, point()?),
            ("EC", Some("P-384")) => curve("ES384", &ECDSA_P384_SHA384_FIXED, point()?),
            ("OKP", Some("Ed25519")) => curve("EdDSA", &ED25519, bytes(sent.x.as_ref())?),
            _ => return None,
        };
        Some(Self {
            id: sent.kid,
            algorithm: sent.alg,
            public,
        })
    }

    /// Returns whether `signature` is valid for this key and `algorithm` is allowed for it.
    pub(crate) fn verifies(&self, algorithm: &str, message: &[u8], signature: &[u8]) -> bool {
        if self.algorithm.as_ref().is_some_and(|only| only != algorithm) {
            return false;
        }
        match &self.public {
            Public::Rsa(key) => rsa(algorithm).is_some_and(|by| key.verify(by, message, signature).is_ok()),
            Public::Curve(own, key) => *own == algorithm && key.verify(message, signature).is_ok(),
        }
    }
}

/// Returns whether tokens signed with this algorithm can be verified.
pub(crate) fn is_supported(algorithm: &str) -> bool {
    rsa(algorithm).is_some() || matches!(algorithm, "ES256" | "ES384" | "EdDSA")
}

/// Finds the signing key that has the key id (`kid`) from a token's header. A token without a key id matches only if
/// there is exactly one key.
pub(crate) fn find<'a>(keys: &'a [Key], id: Option<&str>) -> Option<&'a Key> {
    match (id, keys) {
        (Some(id), _) => keys.iter().find(|key| key.id.as_deref() == Some(id)),
        (None, [only]) => Some(only),
        (None, _) => None,
    }
}

fn bytes(text: Option<&String>) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text?).ok()
}

/// Decodes an RSA component and strips leading zeros, which some providers send but ring rejects.
fn number(text: Option<&String>) -> Option<Vec<u8>> {
    Some(bytes(text)?.into_iter().skip_while(|byte| *byte == 0).collect())
}

fn rsa(algorithm: &str) -> Option<&'static RsaParameters> {
    Some(match algorithm {
        "RS256" => &RSA_PKCS1_2048_8192_SHA256,
        "RS384" => &RSA_PKCS1_2048_8192_SHA384,
        "RS512" => &RSA_PKCS1_2048_8192_SHA512,
        "PS256" => &RSA_PSS_2048_8192_SHA256,
        "PS384" => &RSA_PSS_2048_8192_SHA384,
        "PS512" => &RSA_PSS_2048_8192_SHA512,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use ring::rand::SystemRandom;
    use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, Ed25519KeyPair, KeyPair};
    use serde_json::json;

    use super::*;

    /// Test vectors from a throwaway 2,048-bit RSA key: its modulus with a leading zero, and a signature for each
    /// padding scheme.
    const N: &str = "AOQBGPoYOgrCU3ExcTcXgLM9ya3P9QpPh5FI0qpCYa9wN9Znm85cw5BRO74JJmOm4SAdOuScOhR3Ogt2cExHoMvgcFrIWXnjRtLVnrZcKOROph\
        lvLbkT5Kf_gU4baEvTIiZGxrc-aM9Vbo_GSX88gQrvRKqo-DHTb4azuaxE9LB0Ln0PQfvz0-xulE5n7FTkLC2ecX56XQ6ZoWxAsEXiGoVKGC9i\
        4P6IVg5ZXJlQYxvOsfjz2pYujNgZLAinR0LoK56dnQNcEJedvghpeg0a9QoZRKt6KMtSxrQBwWzLk32aCgpzbe_CzRXZLin_wMo2hkF0XVScL6\
        Z2DUo1ka7vG_M";
    const RS256: &str = "R6X2Phqb62Lak-ba0ekOgOBJLPkIddcUkkg8X-hEC7W0ncjhcGUpyO2xX3wHD9na6I3Hph3RWi8a5pa1Jh7uEg_2QFscWS-iBxMSXz7ymgYmzU\
        jLgEAC3LMSYCB837rYoSIs-7vygRHGtfekiBvO48WBD7R5DCVQW3HNtsi4hugCSln3wkZjeDLfYch2p-T1OazvRrL3KIaj2w9TxpAOxTtEM6_v\
        PXBrTF0HQRPvvz4j1rbxq0rCr1W-a2OZt2HHNmtPhHQB7vAOPlTkotH5HRLLadg39aE7E3aA2Q4jfMw5sHOhc3KTNLeSqwzVJlI05ZIhTljyON\
        nFVRtiRnMKiQ";
    const PS256: &str = "dYVa1_deLe21U-emMz0UTSDvzYP5QfmGd5W7h8HRWek9qbtjPzVMuPcdoCfvSjX3f50ao2BwaOORkA6LtXhWgrh_RfQX2UmoNYCJDWDpwyrM09\
        HF9nValOX6RgbCYj-f0PVbwtq3dngaExeGQPLVK4btd5WUrV-0d6XJTlodRCuvVK2-Ur-HtEVONRhws8w0NtlechmL3uuiGfo99namdtnmiCzm\
        YTvJvMs-JoGqY4bl63Kw8faXVc48N_TPG0oQR3GMUCa1opGXdv-zxt11bKKuxhKPIlhjeaFOw5SGB6bg4DJDcy7XwAb7gJLldpUeLlKEbXUh13\
        xktGdwUW1a1Q";
    const MESSAGE: &[u8] = b"header.claims";

    fn key(value: Value) -> Option<Key> {
        KeySet { keys: vec![value] }.read().pop()
    }

    fn text(bytes: &[u8]) -> String {
        URL_SAFE_NO_PAD.encode(bytes)
    }

    #[test]
    fn rsa_key_verifies_only_with_allowed_algorithms() {
        let signature = |text| URL_SAFE_NO_PAD.decode(text).unwrap();
        let signed = |key: &Key, by, text| key.verifies(by, MESSAGE, &signature(text));
        let any = key(json!({ "kty": "RSA", "n": N, "e": "AQAB" })).unwrap();
        assert!(signed(&any, "RS256", RS256) && signed(&any, "PS256", PS256));
        assert!(!signed(&any, "PS256", RS256) && !signed(&any, "RS512", RS256));
        assert!(!any.verifies("RS256", b"header.clbims", &signature(RS256)));
        let one = key(json!({ "kty": "RSA", "n": N, "e": "AQAB", "alg": "RS256", "use": "sig" })).unwrap();
        assert!(signed(&one, "RS256", RS256) && !signed(&one, "PS256", PS256));
    }

    #[test]
    fn curve_key_accepts_only_its_own_algorithm() {
        let random = SystemRandom::new();
        let secret = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &random).unwrap();
        let secret = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, secret.as_ref(), &random).unwrap();
        let (x, y) = secret.public_key().as_ref()[1..].split_at(32);
        let public = key(json!({ "kty": "EC", "crv": "P-256", "x": text(x), "y": text(y) })).unwrap();
        let signature = secret.sign(&random, MESSAGE).unwrap();
        assert!(public.verifies("ES256", MESSAGE, signature.as_ref()));
        assert!(!public.verifies("ES384", MESSAGE, signature.as_ref()));

        let secret = Ed25519KeyPair::from_seed_unchecked(&[7; 32]).unwrap();
        let x = text(secret.public_key().as_ref());
        let public = key(json!({ "kty": "OKP", "crv": "Ed25519", "x": x })).unwrap();
        let signature = secret.sign(MESSAGE);
        assert!(public.verifies("EdDSA", MESSAGE, signature.as_ref()));
        assert!(!public.verifies("EdDSA", MESSAGE, &signature.as_ref()[1..]));
        for algorithm in ["none", "HS256", "RS256", ""] {
            assert!(!public.verifies(algorithm, MESSAGE, signature.as_ref()), "{algorithm}");
            assert!(!public.verifies(algorithm, MESSAGE, b""), "{algorithm}");
        }
    }

    #[test]
    fn unusable_keys_are_ignored_and_ids_select_keys() {
        for other in [
            json!({ "kty": "oct", "k": "c2VjcmV0", "alg": "HS256" }),
            json!({ "kty": "RSA", "n": N, "e": "AQAB", "use": "enc" }),
            json!({ "kty": "EC", "crv": "secp256k1", "x": "AA", "y": "AA" }),
            json!({ "kty": "RSA" }),
            json!("a text"),
        ] {
            assert!(key(other.clone()).is_none(), "{other}");
        }
        let named = |id: &str| json!({ "kty": "RSA", "n": N, "e": "AQAB", "kid": id });
        let two = KeySet {
            keys: vec![named("a"), named("b")],
        }
        .read();
        assert!(find(&two, Some("b")).is_some() && find(&two, Some("c")).is_none());
        assert!(find(&two, None).is_none(), "it could be either");
        assert!(find(&two[..1], None).is_some());
    }
}
