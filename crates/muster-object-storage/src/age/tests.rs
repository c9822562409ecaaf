use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::*;

/// Test vectors created with `age-keygen` and `age` 1.1.1.
const SECRET: &str = "AGE-SECRET-KEY-14R7NT8L9GMG5VSAH8DYV2K0P7RDX5FHGECQGEF2JR443VGNQPN9S2RAQ7N";
const PUBLIC: &str = "age19hhwc4hq673xhjl38c2w5zj7xm84vwrzjhza3hz476td9tpkus7qllt8dc";
const SEALED: &str = "YWdlLWVuY3J5cHRpb24ub3JnL3YxCi0+IFgyNTUxOSBjeklJSmRaSXE5YnVwY0d5N2NVYkZ2S3NJZW5JVkxjTFkzSHBYWnJZOVhrCnhoVmtv\
    em9BbkNLUExLMEVyTXNaVmdMRklWTzFiNENpdzlMT2hzT3gwZFUKLS0tIGVoQmFYMFFvazA3RW42QW9RWDUvM0xEM01uK3F1aFNLNWpudUdoWkUyNGsKEWZM\
    ObO8VdAd6MWrNK+cSswl44diI9qwzEtUviGBPMMLcPR9sfhn8aE=";

fn loaded(text: &str) -> Result<Vec<DecryptKey>> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), text).unwrap();
    DecryptKey::load(file.path())
}

#[test]
fn decrypts_file_written_by_age() {
    let keys = loaded(&format!("# created: today\n\n{SECRET}\n")).unwrap();
    assert_eq!(keys[0].encrypt_key().to_string(), PUBLIC);
    let sealed = STANDARD.decode(SEALED).unwrap();
    assert_eq!(open("it", &sealed, &keys).unwrap(), b"two\nlines");
    assert_eq!(sealed.len() as u64, sealed_length(9));
}

#[test]
fn every_bit_flip_and_truncation_is_detected() {
    let dir = tempfile::tempdir().unwrap();
    let key = DecryptKey::create(&dir.path().join("key")).unwrap();
    let keys = [DecryptKey::random().unwrap(), key];
    let sealed = seal(&keys[1].encrypt_key(), b"text").unwrap();
    assert_eq!(open("it", &sealed, &keys).unwrap(), b"text");
    assert!(open("it", &sealed, &keys[..1]).is_err() && open("it", &sealed, &[]).is_err());
    for at in 0..sealed.len() {
        let mut changed = sealed.clone();
        changed[at] ^= 1;
        assert!(open("it", &changed, &keys).is_err(), "at {at}");
        assert!(open("it", &sealed[..at], &keys).is_err(), "cut at {at}");
    }
}

#[test]
fn long_content_round_trips_in_any_chunking() {
    const CHUNK: usize = 64 << 10;
    let key = DecryptKey::random().unwrap();
    let keys = [key];
    for length in [0, 1, CHUNK - 1, CHUNK, CHUNK + 1, 3 * CHUNK] {
        let bytes: Vec<u8> = (0..length).map(|at| (at / 7) as u8).collect();
        let mut sealed = Vec::new();
        let mut sealer = Sealer::new(&keys[0].encrypt_key(), &mut sealed).unwrap();
        for part in bytes.chunks(50_000) {
            sealer.push(part, &mut sealed).unwrap();
        }
        sealer.finish(&mut sealed).unwrap();
        assert_eq!(sealed.len() as u64, sealed_length(length as u64));
        let (mut opener, mut opened) = (Opener::new("it", &keys), Vec::new());
        for part in sealed.chunks(70_001) {
            opener.push(part, &mut opened).unwrap();
        }
        opener.finish(&mut opened).unwrap();
        assert!(opened == bytes, "{length} bytes");
        // Truncation at a chunk boundary is detected too.
        if length > CHUNK {
            assert!(open("it", &sealed[..184 + CHUNK + 16], &keys).is_err());
        }
    }
}

#[test]
fn keys_round_trip_and_mistyped_keys_are_rejected() {
    let key: EncryptKey = PUBLIC.parse().unwrap();
    assert_eq!(key.to_string(), PUBLIC);
    for at in 0..PUBLIC.len() {
        let mut wrong = PUBLIC.as_bytes().to_vec();
        wrong[at] = if wrong[at] == b'q' { b'p' } else { b'q' };
        let wrong = String::from_utf8(wrong).unwrap();
        assert!(wrong.parse::<EncryptKey>().is_err(), "{wrong}");
        assert!(PUBLIC[..at].parse::<EncryptKey>().is_err());
    }
    let error = SECRET.parse::<EncryptKey>().unwrap_err();
    assert!(error.contains("private") && !error.contains("4R7NT"), "{error}");
    assert!(loaded("").is_err() && loaded(PUBLIC).is_err() && loaded(&SECRET[..60]).is_err());
}
