// Keeps JSON payloads and results as text. Converting them to objects would reorder numeric keys and drop duplicate keys.

import type { Payload } from './types';

/** A string, a punctuation character, or a number or literal. */
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s"{}[\],:]+/g;

/** The start of an object or array in a response field that holds user-supplied JSON. */
const EMBEDDED = /[{,]\s*"(?:json|resultJson|checkpointJson)"\s*:\s*(?=[{[])/g;

/** Deeper levels are not indented further, so that the formatted text stays proportional to the input. */
const MAX_INDENT = 32;

const NESTING = new Map([['{', 1], ['[', 1], ['}', -1], [']', -1]]);

/** The position after the object or array that begins at `start`. */
const endOfValue = (text: string, start: number): number => {
  let depth = 0;
  for (const token of text.slice(start).matchAll(TOKEN)) {
    depth += NESTING.get(token[0]) ?? 0;
    if (depth === 0) return start + token.index + 1;
  }
  return text.length;
};

/** Rewrites a response so that each user-supplied object or array is parsed as `{ source: TEXT }`. */
export const quoteEmbedded = (response: string): string => {
  let result = '';
  let copied = 0;
  for (const field of response.matchAll(EMBEDDED)) {
    const start = field.index + field[0].length;
    if (start < copied) continue;
    const end = endOfValue(response, start);
    result += response.slice(copied, start) + JSON.stringify({ source: response.slice(start, end) });
    copied = end;
  }
  return result + response.slice(copied);
};

/** The text of a user-supplied JSON value in a response that went through `quoteEmbedded`. */
export const jsonSource = (value: unknown): string => (value as { source?: string } | null)?.source ?? JSON.stringify(value);

/** Formats a user-supplied JSON value for display. Only whitespace changes. */
export const formatJson = (value: unknown): string => {
  const tokens = jsonSource(value).match(TOKEN) ?? [];
  let depth = 0;
  return tokens
    .map((token, index) => {
      const previous = tokens[index - 1] ?? '';
      const [opens, closes] = [NESTING.get(previous) === 1, NESTING.get(token) === -1];
      depth += Number(opens) - Number(closes);
      if (opens !== closes || previous === ',') return `\n${'  '.repeat(Math.min(depth, MAX_INDENT))}${token}`;
      return previous === ':' ? ` ${token}` : token;
    })
    .join('');
};

/** A payload that contains exactly this text. */
export const textPayload = (text: string, contentType: string | undefined): Payload => ({
  data: btoa(Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join('')),
  contentType,
});

/** The payload for JSON that was typed into a form, or none for an empty field. Throws a `SyntaxError` if the JSON is invalid. */
export const typedPayload = (text: string | undefined, contentType = 'application/json'): Payload | undefined => {
  if (!text?.trim()) return undefined;
  JSON.parse(text);
  return textPayload(text.match(TOKEN)?.join('') ?? '', contentType);
};

export const isEncrypted = (payload: Payload | undefined): boolean => payload?.contentType?.startsWith('application/vnd.muster.encrypted') ?? false;

/** The number of bytes that a Base64 string encodes. */
export const decodedSize = (data = ''): number => Math.floor((data.replace(/=+$/, '').length * 3) / 4);

/** The text that a Base64 string encodes, or `undefined` if the bytes are not UTF-8. */
export const decodeText = (data = ''): string | undefined => {
  try {
    const raw = Uint8Array.from(atob(data), (letter) => letter.charCodeAt(0));
    return new TextDecoder('utf-8', { fatal: true }).decode(raw);
  } catch {
    return undefined;
  }
};
