import { NO_BYTES, type Bytes } from "../model/bytes";
import { prefixOf, type KeyRange } from "../model/ranges";
import type { Connection } from "./connection";
import { pages, type Pair } from "./keys";
import { tree } from "./tree";

const PAGE_PAIRS = 1_000;

export interface ScanOptions {
  /** Sorted, and without overlap. */
  parts: KeyRange[];
  /** 0 = that of the first page. */
  revision: number;
  signal: AbortSignal;
}

/** Reads several ranges page by page, all at one revision. */
export async function* scanPairs(
  connection: Connection,
  { parts, revision, signal }: ScanOptions,
  keysOnly: boolean,
): AsyncGenerator<{ revision: number; pairs: Pair[] }> {
  for (const part of parts) {
    for await (const page of pages(connection, part, { revision, limit: PAGE_PAIRS, keysOnly, signal })) {
      revision ||= page.revision;
      yield { revision, pairs: page.pairs };
    }
  }
}

/** The same with the sizes of the values, which for a prefix the node tells without sending them. */
export async function* scanSizes(
  connection: Connection,
  { parts, revision, signal }: ScanOptions,
): AsyncGenerator<{ revision: number; keys: { name: Bytes; bytes: number }[] }> {
  for (const part of parts) {
    const prefix = prefixOf(part);
    if (prefix === null) {
      for await (const page of scanPairs(connection, { parts: [part], revision, signal }, false)) {
        revision = page.revision;
        yield { revision, keys: page.pairs.map(({ key, value }) => ({ name: key, bytes: value.length })) };
      }
      continue;
    }
    let after: Bytes | undefined;
    do {
      const page = await tree(connection, { prefix, separator: NO_BYTES, after, revision }, signal);
      revision ||= page.revision;
      yield { revision, keys: page.entries.filter((entry) => entry.kind === "key") };
      after = page.more ? page.entries.at(-1)?.name : undefined;
    } while (after !== undefined);
  }
}
