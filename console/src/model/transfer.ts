/** Pairs as lines of JSON: the format of `chainfire export` and `chainfire import`. */
import type { Pair } from "../api/keys";
import { base64FromBytes, bytesFromBase64, type Bytes } from "./bytes";

export interface ImportedPair {
  key: Bytes;
  value: Bytes;
}

export interface ImportedFile {
  pairs: ImportedPair[];
  /** Keys that were attached to a lease are left out: without it, a lock would be held for ever. */
  leased: number;
}

type Line = ImportedPair & { isLeased: boolean };

const KEY_BYTES_MAX = 1_024;
const FIELDS = ["key", "value", "lease", "version", "create_revision", "mod_revision"];

export function lineOf({ key, value, lease, version }: Pair): string {
  // A lease has 64 bits, which a number does not hold: its digits are written as they are.
  return `{"key":"${base64FromBytes(key)}","value":"${base64FromBytes(value)}","lease":${lease},"version":${version}}\n`;
}

/** Reads a file of lines; of two lines with one key the last one counts. Throws with the line's number. */
export function readLines(text: string): ImportedFile {
  const pairs = new Map<Bytes, Line>();
  for (const [index, line] of text.split("\n").entries()) {
    if (line.trim() === "") continue;
    const pair = readLine(line);
    if (typeof pair === "string")
      throw new Error(`line ${index + 1} is not a key-value pair: ${pair}; nothing was stored`);
    pairs.delete(pair.key);
    pairs.set(pair.key, pair);
  }
  const kept = [...pairs.values()].filter(({ isLeased }) => !isLeased);
  return { pairs: kept.map(({ key, value }) => ({ key, value })), leased: pairs.size - kept.length };
}

function readLine(line: string): Line | string {
  let fields: Record<string, unknown>;
  try {
    const value: unknown = JSON.parse(line);
    if (typeof value !== "object" || value === null || Array.isArray(value)) return "it is not a JSON object";
    fields = { ...value };
  } catch {
    return "it is not JSON";
  }
  const unknown = Object.keys(fields).find((name) => !FIELDS.includes(name));
  if (unknown !== undefined) return `it has an unknown field “${unknown}”`;
  const { key, value, lease = 0 } = fields;
  if (typeof key !== "string" || typeof value !== "string") return "it needs a key and a value";
  if (!Number.isInteger(lease)) return "its lease is not an integer";
  try {
    const pair = { key: bytesFromBase64(key), value: bytesFromBase64(value), isLeased: lease !== 0 };
    if (pair.key.length === 0) return "its key is empty";
    return pair.key.length > KEY_BYTES_MAX ? `its key is longer than ${KEY_BYTES_MAX} bytes` : pair;
  } catch {
    return "its key or its value is not base64";
  }
}

/** Cuts a list into batches, none with more pairs or more bytes than one request may have. */
export function batches(pairs: ImportedPair[], pairsMax: number, bytesMax: number): ImportedPair[][] {
  const result: ImportedPair[][] = [];
  let batch: ImportedPair[] = [];
  let bytes = 0;
  for (const pair of pairs) {
    const size = pair.key.length + pair.value.length;
    if (batch.length > 0 && (batch.length === pairsMax || bytes + size > bytesMax)) {
      result.push(batch);
      batch = [];
      bytes = 0;
    }
    batch.push(pair);
    bytes += size;
  }
  if (batch.length > 0) result.push(batch);
  return result;
}
