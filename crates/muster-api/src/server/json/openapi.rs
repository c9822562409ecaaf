//! Generates the OpenAPI description from the protobuf descriptors and their comments.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use axum::body::Body;
use muster_service::TENANT_KEY;
use prost_reflect::{EnumDescriptor, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor};
use serde_json::{Map, Value, json};
use tonic::codegen::http::Response;
use tonic::codegen::http::header::{self, HeaderValue};

use super::HttpResponse;
use super::calls::{Call, Calls, path};

const ABOUT: &str = "To make a call, POST the request as JSON to the method's path. Read-only calls also accept GET, \
     with the request fields in the query string. The `muster-tenant` header selects the tenant. Streaming calls \
     return one JSON object per line, or server-sent events if the client accepts them.";

impl Calls {
    pub(super) fn openapi(&self) -> HttpResponse {
        let describe = || document(Self::with_comments().as_ref().unwrap_or(self)).to_string();
        let text = self.openapi.get_or_init(describe);
        let mut response = Response::new(Body::from(text.clone()));
        let kind = HeaderValue::from_static("application/json");
        response.headers_mut().insert(header::CONTENT_TYPE, kind);
        response
    }
}

/// Builds the OpenAPI document that describes every RPC that is available as JSON.
pub(super) fn document(calls: &Calls) -> Value {
    let mut schemas = Schemas::default();
    let mut paths = Map::new();
    for service in calls.pool.services() {
        for method in service.methods() {
            let path = path(&method);
            let Some(call) = calls.get(&path) else { continue };
            let text = comment(&service.parent_file(), method.path());
            let mut operation = operation(call, &text, &mut schemas);
            operation["operationId"] = format!("{}_{}", service.name(), method.name()).into();
            operation["tags"] = json!([service.name()]);
            paths.insert(path, json!({ "post": operation }));
        }
    }
    let mut made = schemas.all();
    made.insert("Error".to_owned(), error());
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Muster", "version": env!("CARGO_PKG_VERSION"), "description": ABOUT },
        "paths": paths,
        // The empty requirement makes the key optional, because clusters on loopback addresses need none.
        "security": [{ "key": [] }, {}],
        "components": {
            "schemas": made,
            "securitySchemes": { "key": { "type": "http", "scheme": "bearer", "description": "An API key, or a token issued by the identity provider." } },
        },
    })
}

fn operation(call: &Call, text: &str, schemas: &mut Schemas) -> Value {
    let kind = if call.streams {
        "application/x-ndjson"
    } else {
        "application/json"
    };
    json!({
        "description": text,
        "x-muster-right": call.right.as_str_name(),
        "parameters": [{ "name": TENANT_KEY, "in": "header", "schema": { "type": "string" } }],
        "requestBody": { "required": true, "content": { "application/json": { "schema": schemas.message(&call.input) } } },
        "responses": {
            "200": { "description": "Done.", "content": { kind: { "schema": schemas.message(&call.output) } } },
            "default": {
                "description": "An error. The call had no effect, unless the code is `deadline_exceeded` or \
                     `ErrorInfo` is absent; in those cases the outcome is unknown.",
                "content": { "application/json": { "schema": { "$ref": "#/components/schemas/Error" } } },
            },
        },
    })
}

fn error() -> Value {
    json!({
        "type": "object",
        "properties": {
            "code": { "type": "string", "description": "The gRPC status code, such as `invalid_argument`." },
            "message": { "type": "string" },
            "details": {
                "type": "array",
                "items": {
                    "type": "object",
                    "properties": {
                        "type": { "type": "string" },
                        "value": { "type": "string", "contentEncoding": "base64" },
                        "debug": { "type": "object", "description": "A readable form of the detail. For `google.rpc.ErrorInfo`, it contains the `reason`." },
                    },
                },
            },
        },
    })
}

/// The OpenAPI schemas generated so far for protobuf messages and enums, and the messages that still need a schema.
#[derive(Default)]
struct Schemas {
    made: BTreeMap<String, Value>,
    open: Vec<MessageDescriptor>,
}

impl Schemas {
    fn all(mut self) -> Map<String, Value> {
        while let Some(message) = self.open.pop() {
            let file = message.parent_file();
            let fields = message.fields().map(|field| {
                let mut schema = self.field(&field);
                let text = comment(&file, field.path());
                if !text.is_empty() {
                    schema["description"] = text.into();
                }
                (field.json_name().to_owned(), schema)
            });
            let fields: Map<String, Value> = fields.collect();
            let text = comment(&file, message.path());
            let schema =
                json!({ "type": "object", "description": text, "properties": fields, "additionalProperties": false });
            self.made.insert(name(message.full_name()), schema);
        }
        self.made.into_iter().collect()
    }

    fn field(&mut self, field: &FieldDescriptor) -> Value {
        if field.is_map() {
            let Kind::Message(entry) = field.kind() else {
                return json!({});
            };
            return json!({ "type": "object", "additionalProperties": self.kind(&entry.map_entry_value_field().kind()) });
        }
        let one = self.kind(&field.kind());
        if field.is_list() {
            json!({ "type": "array", "items": one })
        } else {
            one
        }
    }

    fn kind(&mut self, kind: &Kind) -> Value {
        match kind {
            Kind::Double | Kind::Float => json!({ "type": "number" }),
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => json!({ "type": "integer", "format": "int32" }),
            Kind::Uint32 | Kind::Fixed32 => json!({ "type": "integer", "minimum": 0, "maximum": u32::MAX }),
            // 64-bit integers are strings, because many JSON parsers have only 53 bits of precision.
            Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => json!({ "type": "string", "format": "int64" }),
            Kind::Uint64 | Kind::Fixed64 => json!({ "type": "string", "format": "uint64" }),
            Kind::Bool => json!({ "type": "boolean" }),
            Kind::String => json!({ "type": "string" }),
            Kind::Bytes => json!({ "type": "string", "contentEncoding": "base64" }),
            Kind::Enum(kind) => self.one_of(kind),
            Kind::Message(kind) => self.message(kind),
        }
    }

    fn one_of(&mut self, kind: &EnumDescriptor) -> Value {
        let name = name(kind.full_name());
        let reference = reference(&name);
        self.made.entry(name).or_insert_with(|| {
            let values: Vec<_> = kind.values().map(|value| value.name().to_owned()).collect();
            json!({ "type": "string", "enum": values, "description": comment(&kind.parent_file(), kind.path()) })
        });
        reference
    }

    fn message(&mut self, kind: &MessageDescriptor) -> Value {
        match kind.full_name() {
            "google.protobuf.Timestamp" => json!({ "type": "string", "format": "date-time" }),
            "google.protobuf.Duration" => {
                json!({ "type": "string", "pattern": r"^-?\d+(\.\d+)?s$", "examples": ["1.5s"] })
            }
            "google.protobuf.Value" => json!({}),
            full => {
                let name = name(full);
                let reference = reference(&name);
                if let Entry::Vacant(place) = self.made.entry(name) {
                    // Insert a placeholder, so that a recursive message is queued only once.
                    place.insert(Value::Null);
                    self.open.push(kind.clone());
                }
                reference
            }
        }
    }
}

fn name(full: &str) -> String {
    full.strip_prefix("muster.v1.").unwrap_or(full).to_owned()
}

fn reference(name: &str) -> Value {
    json!({ "$ref": format!("#/components/schemas/{name}") })
}

/// Returns the comment above a declaration in a `.proto` file.
fn comment(file: &FileDescriptor, path: &[i32]) -> String {
    let info = file.file_descriptor_proto().source_code_info.as_ref();
    let location = info.and_then(|info| info.location.iter().find(|location| location.path == path));
    let text = location
        .and_then(|location| location.leading_comments.as_deref())
        .unwrap_or_default();
    text.lines()
        .map(str::trim)
        .collect::<Vec<_>>()
        .join(" ")
        .trim()
        .to_owned()
}
