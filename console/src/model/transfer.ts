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

/** What one request may contain, as the node reports it. */
export interface RequestLimits {
  key_bytes: number;
  request_bytes: number;
  txn_operations: number;
}

const FIELDS = ["key", "value", "lease", "version", "create_revision", "mod_revision"];

export function lineOf({ key, value, lease, version }: Pair): string {
  // A lease has 64 bits, which a number does not hold: its digits are written as they are.
  return `{"key":"${base64FromBytes(key)}","value":"${base64FromBytes(value)}","lease":${lease},"version":${version}}\n`;
}

/** Reads a file of lines; of two lines with one key the last one counts. Throws with the line's number. */
export function readLines(text: string, limits: RequestLimits): ImportedFile {
  const pairs = new Map<Bytes, Line>();
  for (const [index, line] of text.split("\n").entries()) {
    if (line.trim() === "") continue;
    const pair = readLine(line, limits);
    if (typeof pair === "string")
      throw new Error(`line ${index + 1} is not a key-value pair: ${pair}; nothing was stored`);
    pairs.delete(pair.key);
    pairs.set(pair.key, pair);
  }
  const kept = [...pairs.values()].filter(({ isLeased }) => !isLeased);
  return { pairs: kept.map(({ key, value }) => ({ key, value })), leased: pairs.size - kept.length };
}

function readLine(line: string, limits: RequestLimits): Line | string {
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
    if (pair.key.length > limits.key_bytes) return `its key is longer than ${limits.key_bytes} bytes`;
    if (pair.key.length + pair.value.length <= limits.request_bytes) return pair;
    return `its key and value have more than ${limits.request_bytes} bytes`;
  } catch {
    return "its key or its value is not base64";
  }
}

/** Cuts a list into batches that fit a request, in which each key is compared and then used. */
export function batches<T extends ImportedPair>(pairs: T[], limits: RequestLimits): T[][] {
  const { txn_operations: pairsMax, request_bytes: bytesMax } = limits;
  const result: T[][] = [];
  let batch: T[] = [];
  let bytes = 0;
  for (const pair of pairs) {
    const size = 2 * pair.key.length + pair.value.length;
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
