// Generates the API reference from the protos, with the field names and types of the JSON mapping.

import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import protobuf from "protobufjs";
import { PROTOS, ROOT } from "./paths.ts";

const JSON_TYPES: Record<string, string> = {
  bool: "boolean",
  bytes: "base64 string",
  double: "number",
  string: "string",
  int32: "integer",
  uint32: "integer",
  sint64: "integer as a string",
  uint64: "integer as a string",
  fixed64: "integer as a string",
  "google.protobuf.Duration": "duration",
  "google.protobuf.Timestamp": "timestamp",
  "google.protobuf.Value": "any JSON",
};

export const protoFiles = (): string[] => readdirSync(join(ROOT, PROTOS)).toSorted();

export const titleOf = (file: string): string => file.charAt(0).toUpperCase() + file.slice(1, -".proto".length);

/** Escapes the characters of a comment that Markdown would interpret, except in code spans. */
function prose(comment: string | null): string {
  const parts = (comment ?? "").split("`");
  return parts.map((part, index) => (index % 2 ? part : part.replace(/[<*_]/g, "\\$&"))).join("`");
}

const cell = (comment: string | null): string => prose(comment).replace(/\s+/g, " ").replaceAll("|", "\\|");

function table(headings: string[], rows: string[][]): string {
  const lines = [headings, headings.map(() => "---"), ...rows].map((cells) => `| ${cells.join(" | ")} |`);
  return lines.join("\n");
}

const nameOf = (type: protobuf.ReflectionObject): string => type.fullName.replace(".muster.v1.", "");
const anchorOf = (type: protobuf.ReflectionObject): string => `type-${nameOf(type).replaceAll(".", "-").toLowerCase()}`;
const linkTo = (type: protobuf.ReflectionObject): string => `[${nameOf(type)}](${type.filename}#${anchorOf(type)})`;

function typeOf(field: protobuf.Field): string {
  const declared = field.parent?.lookup(field.type, [protobuf.Type, protobuf.Enum]);
  const type = declared ? linkTo(declared) : JSON_TYPES[field.type];
  if (!type) throw new Error(`${field.fullName} has the type ${field.type}; add it to JSON_TYPES`);
  return field.map ? `map of ${type}` : field.repeated ? `list of ${type}` : type;
}

function fields(message: protobuf.Type): string {
  const rows = message.fieldsArray.map((field) => {
    const choice = field.partOf && field.partOf.oneof.length > 1 ? `*One of \`${field.partOf.name}\`.* ` : "";
    return [`\`${field.name}\``, typeOf(field), choice + cell(field.comment)];
  });
  const body = rows.length > 0 ? table(["Field", "Type", "Description"], rows) : "No fields.";
  return `${prose(message.comment)}\n\n${body}`;
}

function values(type: protobuf.Enum): string {
  const rows = Object.keys(type.values).map((name) => [`\`${name}\``, cell(type.comments[name] ?? null)]);
  return `${prose(type.comment)}\n\n${table(["Value", "Description"], rows)}`;
}

function* declarations(scope: protobuf.Namespace): Generator<protobuf.ReflectionObject> {
  for (const child of scope.nestedArray) {
    yield child;
    if (child instanceof protobuf.Namespace) yield* declarations(child);
  }
}

/** Describes a call. Its request and response are shown in place if `inPlace` still contains them. */
function call(service: protobuf.Service, method: protobuf.Method, inPlace: Set<protobuf.ReflectionObject>): string {
  const route = method.requestStream ? "gRPC only" : `\`POST /muster.v1.${service.name}/${method.name}\``;
  const right = service.root.lookupEnum("muster.v1.Right");
  const needs = `requires [\`${method.getOption("(muster.v1.right)")}\`](${right.filename}#${anchorOf(right)})`;
  const message = (role: string, name: string, stream: boolean | undefined): string => {
    const type = service.lookupType(name);
    const title = `**${role}${stream ? " stream" : ""}**`;
    const isOwn = /(Request|Response)$/.test(name) && inPlace.delete(type);
    return isOwn ? `<a id="${anchorOf(type)}"></a>${title}\n\n${fields(type)}` : `${title}: ${linkTo(type)}`;
  };
  return [
    `### ${method.name}`,
    `${route}, ${needs}`,
    prose(method.comment),
    message("Request", method.requestType, method.requestStream),
    message("Response", method.responseType, method.responseStream),
  ].join("\n\n");
}

/** Returns the Markdown of the reference, keyed by the repository path that each page describes. */
export function apiPages(): Map<string, string> {
  const root = new protobuf.Root();
  const headers = new Map<string, string>();
  for (const file of protoFiles()) {
    const source = readFileSync(join(ROOT, PROTOS, file), "utf8");
    headers.set(file, prose(source.slice(0, source.indexOf("syntax =")).replace(/^\/\/ ?/gm, "")));
    protobuf.parse(source, root, { alternateCommentMode: true });
    for (const declaration of declarations(root)) declaration.filename ??= file;
  }

  const pages = new Map<string, string>();
  const index: string[][] = [];
  for (const [file, header] of headers) {
    const own = [...declarations(root)].filter((declaration) => declaration.filename === file);
    const types = new Set(own.filter((type) => type instanceof protobuf.Type || type instanceof protobuf.Enum));
    const sections = [`# ${titleOf(file)} API`, header];
    for (const service of own.filter((declaration) => declaration instanceof protobuf.Service)) {
      sections.push(`## ${service.name}`, prose(service.comment));
      sections.push(...service.methodsArray.map((method) => call(service, method, types)));
      index.push([`[${service.name}](${file}#${service.name.toLowerCase()})`, cell(service.comment)]);
    }
    if (types.size > 0) sections.push("## Types");
    for (const type of types) {
      const body = type instanceof protobuf.Enum ? values(type) : fields(type);
      sections.push(`### <a id="${anchorOf(type)}"></a>${nameOf(type)}`, body);
    }
    pages.set(`${PROTOS}/${file}`, sections.join("\n\n"));
  }
  const introduction =
    "Every call is available over gRPC and, unless it streams its requests, as " +
    "[JSON over HTTP](../../../docs/reference/http-api.md). These pages are generated from the files in " +
    `\`${PROTOS}\`, and show the JSON names of the fields.`;
  return pages.set(PROTOS, `# API calls\n\n${introduction}\n\n${table(["Service", "Description"], index)}`);
}
