import { base64FromBytes, bytesFromBase64, concat, ZERO_BYTE, type Bytes } from "../model/bytes";
import type { KeyRange } from "../model/ranges";
import type { ImportedPair } from "../model/transfer";
import type { Connection } from "./connection";
import { Problem } from "./problem";

export interface Pair {
  key: Bytes;
  value: Bytes;
  createRevision: number;
  modRevision: number;
  version: number;
  /** The lease's id in decimal digits; "0" = none. */
  lease: string;
}

/** A pair in etcd's JSON, in which fields that are 0 or empty are left out. */
export interface WirePair {
  key: string;
  value?: string;
  create_revision?: string;
  mod_revision?: string;
  version?: string;
  lease?: string;
}

interface WireHeader {
  revision?: string;
}

interface WireRange {
  header: WireHeader;
  kvs?: WirePair[];
  more?: boolean;
  count?: string;
}

interface WireTxn {
  header: WireHeader;
  succeeded?: boolean;
  responses?: { response_range?: WireRange; response_txn?: WireTxn }[];
}

export function pairFromWire(wire: WirePair): Pair {
  return {
    key: bytesFromBase64(wire.key),
    value: bytesFromBase64(wire.value ?? ""),
    createRevision: Number(wire.create_revision ?? 0),
    modRevision: Number(wire.mod_revision ?? 0),
    version: Number(wire.version ?? 0),
    lease: wire.lease ?? "0",
  };
}

function wireRange({ key, end }: KeyRange): { key: string; range_end?: string } {
  const wire = { key: base64FromBytes(key) };
  return end === "" ? wire : { ...wire, range_end: base64FromBytes(end) };
}

export interface Page {
  revision: number;
  pairs: Pair[];
  more: boolean;
  count: number;
}

export interface RangeOptions {
  revision?: number;
  limit?: number;
  keysOnly?: boolean;
  countOnly?: boolean;
  signal?: AbortSignal | undefined;
}

function pageFromWire(response: WireRange): Page {
  return {
    revision: Number(response.header.revision ?? 0),
    pairs: (response.kvs ?? []).map(pairFromWire),
    more: response.more ?? false,
    count: Number(response.count ?? 0),
  };
}

export async function range(
  connection: Connection,
  keys: KeyRange,
  options: RangeOptions = {},
): Promise<Page> {
  const { revision = 0, limit = 0, keysOnly = false, countOnly = false, signal } = options;
  const request = {
    ...wireRange(keys),
    revision: String(revision),
    limit: String(limit),
    keys_only: keysOnly,
    count_only: countOnly,
  };
  return pageFromWire(await connection.post<WireRange>("/v1/kv/range", request, false, signal));
}

/** Returns one key as it is, or was at `revision`; null when there is, or was, none. */
export async function getPair(
  connection: Connection,
  key: Bytes,
  revision = 0,
  signal?: AbortSignal,
): Promise<Pair | null> {
  const page = await range(connection, { key, end: "" as Bytes }, { revision, signal });
  return page.pairs[0] ?? null;
}

/** Reads a range page by page, all at one revision. */
export async function* pages(
  connection: Connection,
  keys: KeyRange,
  options: RangeOptions,
): AsyncGenerator<Page> {
  let { revision = 0 } = options;
  let from = keys.key;
  for (;;) {
    const page = await range(connection, { key: from, end: keys.end }, { ...options, revision });
    yield page;
    const last = page.pairs.at(-1);
    if (!page.more || last === undefined) return;
    revision = revision === 0 ? page.revision : revision;
    from = concat(last.key, ZERO_BYTE);
  }
}

export type Swap = { done: true; revision: number } | { done: false; theirs: Pair | null };

/** Stores a value if the key is still as it was at `modRevision`; 0 = there was none. */
export async function putIfUnchanged(
  connection: Connection,
  pair: { key: Bytes; value: Bytes; lease?: string },
  modRevision: number,
): Promise<Swap> {
  const put = {
    key: base64FromBytes(pair.key),
    value: base64FromBytes(pair.value),
    ...(pair.lease === undefined ? { ignore_lease: modRevision !== 0 } : { lease: pair.lease }),
  };
  return swap(connection, pair.key, modRevision, { request_put: put });
}

export async function deleteIfUnchanged(
  connection: Connection,
  key: Bytes,
  modRevision: number,
): Promise<Swap> {
  const one = { key: base64FromBytes(key) };
  return swap(connection, key, modRevision, { request_delete_range: one });
}

async function swap(connection: Connection, key: Bytes, modRevision: number, write: object): Promise<Swap> {
  const request = {
    compare: [isUnchanged(key, modRevision)],
    success: [write],
    failure: [{ request_range: { key: base64FromBytes(key) } }],
  };
  const response = await writeTxn(connection, request);
  // Only the response with their value is too long to be kept.
  if (response === null) return { done: false, theirs: await getPair(connection, key) };
  if (response.succeeded) return { done: true, revision: Number(response.header.revision) };
  const theirs = response.responses?.[0]?.response_range?.kvs?.[0];
  return { done: false, theirs: theirs === undefined ? null : pairFromWire(theirs) };
}

function isUnchanged(key: Bytes, modRevision: number): object {
  return { key: base64FromBytes(key), target: "MOD", result: "EQUAL", mod_revision: String(modRevision) };
}

/** Null: an earlier attempt was applied, but its response was lost and too long for the node to keep. */
async function writeTxn(connection: Connection, request: object): Promise<WireTxn | null> {
  try {
    return await connection.post<WireTxn>("/v1/kv/txn", request, true);
  } catch (error) {
    if (error instanceof Problem && error.code === "AnswerNotKept") return null;
    throw error;
  }
}

/** A pair to store, and the revision of the value that it replaces; 0 = there is none. */
export interface Replacement extends ImportedPair {
  modRevision: number;
}

/** Returns the pairs whose value is not the stored one. The node compares, so no value comes back. */
export async function differing(
  connection: Connection,
  pairs: ImportedPair[],
  signal?: AbortSignal,
): Promise<Replacement[]> {
  const success = pairs.map(({ key, value }) => {
    const one = { key: base64FromBytes(key) };
    const compare = [{ ...one, target: "VALUE", result: "EQUAL", value: base64FromBytes(value) }];
    return { request_txn: { compare, failure: [{ request_range: { ...one, keys_only: true } }] } };
  });
  const { responses } = await connection.post<WireTxn>("/v1/kv/txn", { success }, false, signal);
  return pairs.flatMap(({ key, value }, index) => {
    const compared = responses?.[index]?.response_txn;
    const stored = compared?.responses?.[0]?.response_range?.kvs?.[0];
    return compared?.succeeded ? [] : [{ key, value, modRevision: Number(stored?.mod_revision ?? 0) }];
  });
}

/** Stores each pair whose key is unchanged; a key keeps its lease. Returns those left with another value. */
export async function putEachIfUnchanged(
  connection: Connection,
  pairs: Replacement[],
): Promise<ImportedPair[]> {
  const success = pairs.map(({ key, value, modRevision }) => {
    const put = { key: base64FromBytes(key), value: base64FromBytes(value), ignore_lease: modRevision !== 0 };
    return { request_txn: { compare: [isUnchanged(key, modRevision)], success: [{ request_put: put }] } };
  });
  const response = await writeTxn(connection, { success });
  const unconfirmed = pairs.filter((_, index) => !response?.responses?.[index]?.response_txn?.succeeded);
  // An earlier attempt may have stored them.
  return unconfirmed.length === 0 ? [] : differing(connection, unconfirmed);
}

/** Deletes a range at once, unless a key was created in it after `revision`. Returns whether it did. */
export async function deleteUnlessGrown(
  connection: Connection,
  keys: KeyRange,
  revision: number,
): Promise<boolean> {
  const request = {
    compare: [
      { ...wireRange(keys), target: "CREATE", result: "LESS", create_revision: String(revision + 1) },
    ],
    success: [{ request_delete_range: wireRange(keys) }],
  };
  return (await connection.post<WireTxn>("/v1/kv/txn", request, true)).succeeded ?? false;
}
