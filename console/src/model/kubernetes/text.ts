// Writes JSON as text. Numbers and embedded JSON are never parsed, so they stay exact.
import { arrayFromBytes, base64FromBytes, type Bytes } from "../bytes";
import { malformed } from "./wire";

export const DEPTH_MAX = 100;
const TEXT_LENGTH_MAX = 16 << 20;
const PIECES_MAX = 1_024;

const DECODER = new TextDecoder("utf-8", { ignoreBOM: true });

/** The JSON of each member of an object. */
export type Members = Map<string, string>;

/** Replaces invalid UTF-8, as the API server does. */
export function lossy(bytes: Bytes): string {
  return /[\x80-\xff]/.test(bytes) ? DECODER.decode(arrayFromBytes(bytes)) : bytes;
}

/** Whether the bytes are UTF-8. A decoder that throws takes too long for a million fields. */
export function isText(bytes: Bytes): boolean {
  const text = lossy(bytes);
  // Valid text has a replacement character only where its bytes encode one.
  return !text.includes("\ufffd") || text.split("\ufffd").length === bytes.split("\xef\xbf\xbd").length;
}

export function string(bytes: Bytes): string {
  return JSON.stringify(lossy(bytes));
}

export function base64(bytes: Bytes): string {
  return `"${base64FromBytes(bytes)}"`;
}

export function list(items: string[]): string {
  return `[${items.join(",")}]`;
}

/** Sorts the members, as kubectl does. */
export function object(members: Members): string {
  const names = [...members.keys()].toSorted();
  return `{${names.map((name) => `${JSON.stringify(name)}:${members.get(name)}`).join(",")}}`;
}

/** Indents valid JSON. The sets of managed fields stay on one line each. */
export function indented(json: string): string {
  let [text, previous, name, depth] = ["", "", "", 0];
  let pieces: string[] = [];
  // The depth of the member that is being written on one line.
  let unbroken: number | null = null;
  for (const token of tokens(json)) {
    const [closes, isFirst] = [token === "}" || token === "]", previous === "{" || previous === "["];
    if (closes) depth -= 1;
    const breaks = closes ? !isFirst : isFirst || previous === ",";
    if (breaks && unbroken === null) pieces.push(`\n${"  ".repeat(depth)}`);
    if (token === "{" || token === "[") {
      if (previous === ":" && name === '"fieldsV1"') unbroken ??= depth;
      depth += 1;
    } else if (closes && unbroken === depth) unbroken = null;
    pieces.push(token === ":" && unbroken === null ? ": " : token);
    // Appending each of millions of pieces would keep the garbage collector busy for seconds.
    if (pieces.length >= PIECES_MAX || depth === 0) [text, pieces] = [text + pieces.join(""), []];
    if (depth > DEPTH_MAX || text.length > TEXT_LENGTH_MAX) malformed();
    [name, previous] = [previous, token];
  }
  return text;
}

/** A pattern for a whole string would exhaust the stack on a long one. */
function* tokens(json: string): Generator<string> {
  const start = /[[\]{},:"]|[^\s[\]{},:"]+/g;
  for (let found = start.exec(json); found !== null; found = start.exec(json)) {
    if (found[0] === '"') {
      let end = start.lastIndex;
      while (end < json.length && json[end] !== '"') end += json[end] === "\\" ? 2 : 1;
      start.lastIndex = end + 1;
    }
    yield json.slice(found.index, start.lastIndex);
  }
}
