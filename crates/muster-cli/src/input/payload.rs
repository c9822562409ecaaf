//! Reads a payload from an argument, a file or standard input.

use std::io::Read;

use muster_client::RawJob;
use serde_json::Value;

use crate::failure::Failure;

/// The maximum size of a payload.
const BYTES_MAX: u64 = 16 << 20;
/// The action that a payload error names, as in `cannot read the payload`.
const ACTION: &str = "read the payload";

/// Builds a job of the given kind with the payload that `argument` specifies: literal JSON, `@file`, or `-` for
/// standard input.
///
/// JSON is sent as UTF-8 without a byte-order mark, regardless of the file's encoding. Other data is sent unchanged.
pub(crate) fn read(kind: &str, argument: Option<&str>, content_type: Option<String>) -> Result<RawJob, Failure> {
    let Some(argument) = argument else {
        let mut job = RawJob::new(kind, Vec::new());
        job.content_type = content_type.unwrap_or_default();
        return Ok(job);
    };
    // `must_be_json` is set if the input has to be JSON unless a content type is given. It holds the input's name and a
    // hint for the error message.
    let (data, must_be_json) = if argument == "-" {
        (read_limited(std::io::stdin().lock(), "standard input")?, None)
    } else if let Some(path) = argument.strip_prefix('@') {
        let file =
            std::fs::File::open(path).map_err(|error| Failure::usage(ACTION, format!("file {path:?}: {error}")))?;
        let named_json = path.to_ascii_lowercase().ends_with(".json");
        (
            read_limited(file, path)?,
            named_json.then(|| (format!("file {path:?}"), "fix the file")),
        )
    } else {
        let literal = ("--payload".to_owned(), "use @FILE to read a file");
        (argument.as_bytes().to_vec(), Some(literal))
    };
    let json = json(&data, must_be_json.is_some());
    if let (Err(error), None, Some((what, advice))) = (&json, &content_type, must_be_json) {
        let message =
            format!("{what} is not JSON: {error}; {advice}, or set --content-type to send the data unchanged");
        return Err(Failure::usage(ACTION, message));
    }
    let (data, found) = match json {
        Ok(text) if content_type.as_deref().is_none_or(is_json) => (text.into_bytes(), "application/json"),
        _ => (data, "application/octet-stream"),
    };
    let mut job = RawJob::new(kind, data);
    job.content_type = content_type.unwrap_or_else(|| found.to_owned());
    Ok(job)
}

/// Returns whether a media type is JSON, such as `application/json` or `application/cloudevents+json; charset=utf-8`.
fn is_json(content_type: &str) -> bool {
    let name = content_type.split(';').next().unwrap_or_default();
    name.trim().to_ascii_lowercase().ends_with("json")
}

/// Decodes `data` and returns its text if it is valid JSON. Otherwise returns an error that includes the position.
fn json(data: &[u8], named_json: bool) -> Result<String, String> {
    let has_bom = data.starts_with(&[0xff, 0xfe]) || data.starts_with(&[0xfe, 0xff]);
    if !named_json && !has_bom && data.contains(&0) {
        // This could be UTF-16 without a byte-order mark, but it could also be binary data that resembles it.
        return Err("it contains NUL bytes".to_owned());
    }
    let text = muster_text::file::decode(data).map_err(|error| error.to_string())?;
    match serde_json::from_str::<Value>(&text) {
        Ok(_) => Ok(text.into_owned()),
        Err(error) => Err(error.to_string()),
    }
}

fn read_limited(reader: impl Read, name: &str) -> Result<Vec<u8>, Failure> {
    let mut data = Vec::new();
    reader
        .take(BYTES_MAX + 1)
        .read_to_end(&mut data)
        .map_err(|error| Failure::usage(ACTION, format!("{name}: {error}")))?;
    if data.len() as u64 > BYTES_MAX {
        return Err(Failure::usage(
            ACTION,
            format!(
                "{name} exceeds the maximum payload size of 16 MiB; store the data where workers can fetch it, and \
                 enqueue a reference to it"
            ),
        ));
    }
    Ok(data)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn literal_must_be_json_unless_content_type_is_given() {
        let job = read("k", Some(r#"{"a":1}"#), None).unwrap();
        assert_eq!(
            (&job.payload[..], job.content_type.as_str()),
            (&br#"{"a":1}"#[..], "application/json")
        );
        assert!(read("k", Some("{a"), None).is_err());
        assert_eq!(
            read("k", Some("{a"), Some("text/plain".into())).unwrap().content_type,
            "text/plain"
        );
    }

    fn file(name: &str, data: &[u8], content_type: Option<&str>) -> Result<RawJob, String> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(name);
        std::fs::write(&path, data).unwrap();
        let argument = format!("@{}", path.display());
        let read = read("k", Some(&argument), content_type.map(str::to_owned));
        read.map_err(|failure| failure.render(crate::input::global::Format::Table))
    }

    #[test]
    fn json_is_sent_as_utf_8_regardless_of_file_encoding() {
        let json = "{\"price\": 12.10, \"to\": \"Zoë\"}\r\n";
        let pairs = |bytes: fn(u16) -> [u8; 2]| json.encode_utf16().flat_map(bytes).collect::<Vec<_>>();
        let saved = [
            json.as_bytes().to_vec(),
            [&[0xef, 0xbb, 0xbf], json.as_bytes()].concat(),
            [vec![0xff, 0xfe], pairs(u16::to_le_bytes)].concat(),
            [vec![0xfe, 0xff], pairs(u16::to_be_bytes)].concat(),
        ];
        for data in saved {
            for (name, content_type) in [
                ("order.json", None),
                ("order", None),
                ("order", Some("application/json")),
            ] {
                let job = file(name, &data, content_type).unwrap();
                assert_eq!(
                    (&job.payload[..], job.content_type.as_str()),
                    (json.as_bytes(), "application/json"),
                    "{data:?}"
                );
            }
            let job = file("order.json", &data, Some("text/plain")).unwrap();
            assert_eq!((&job.payload[..], job.content_type.as_str()), (&data[..], "text/plain"));
        }
    }

    #[test]
    fn invalid_json_file_is_rejected_with_position() {
        let check = |data: &[u8], words: &str| {
            let message = file("order.JSON", data, None).unwrap_err();
            assert!(message.contains("order.JSON") && message.contains(words), "{message}");
            let job = file("order.json", data, Some("application/json")).unwrap();
            assert_eq!(&job.payload[..], data, "the caller says what it is");
            assert_eq!(
                file("order.bin", data, None).unwrap().content_type,
                "application/octet-stream"
            );
        };
        check(b"{\"a\": 1,\n}", "trailing comma at line 2 column 1");
        check(b"{\n\"to\": \"Zo\xeb\"}", "line 2 contains the byte 0xeb");
        check(b"", "line 1 column 0");
        check(&[0xff, 0xfe, b'1'], "UTF-16");
        // These bytes could be the 16-bit integer 49 or the digit 1 in UTF-16, so they are sent unchanged.
        assert_eq!(file("numbers", &[49, 0], None).unwrap().payload, [49, 0][..]);
    }

    #[test]
    fn missing_payload_is_empty() {
        let job = read("k", None, None).unwrap();
        assert!(job.payload.is_empty() && job.content_type.is_empty());
    }

    #[test]
    fn error_names_missing_file() {
        let failure = read("k", Some("@/no/such/file"), None).unwrap_err();
        assert!(
            failure
                .render(crate::input::global::Format::Table)
                .contains("/no/such/file")
        );
    }

    #[test]
    fn oversized_payload_is_rejected_before_sending() {
        assert!(read_limited(std::io::repeat(0), "endless").is_err());
        assert_eq!(read_limited(&b"abc"[..], "short").unwrap(), b"abc");
    }
}
