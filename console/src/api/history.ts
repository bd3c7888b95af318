import type { Bytes } from "../model/bytes";
import type { Connection } from "./connection";
import { getPair, type Pair } from "./keys";
import { Problem } from "./problem";
import { spanOf } from "./tree";
import { watch } from "./watch";

export interface Versions {
  /** Newest first. */
  pairs: Pair[];
  /** Why there are no more: the key was created then, the cluster forgot, or nobody asked yet. */
  end: "created" | "forgotten" | "more";
}

const VERSIONS_MAX = 20;

/** Reads the versions of a key that were current before a revision. */
export async function versionsBefore(
  connection: Connection,
  key: Bytes,
  revision: number,
  signal?: AbortSignal,
): Promise<Versions> {
  const pairs: Pair[] = [];
  let before = revision;
  while (pairs.length < VERSIONS_MAX) {
    let pair: Pair | null;
    try {
      pair = before <= 1 ? null : await getPair(connection, key, before - 1, signal);
    } catch (error) {
      if (error instanceof Problem && error.isCompacted) return { pairs, end: "forgotten" };
      throw error;
    }
    if (pair === null) return { pairs, end: "created" };
    pairs.push(pair);
    if (pair.modRevision === pair.createRevision) return { pairs, end: "created" };
    before = pair.modRevision;
  }
  return { pairs, end: "more" };
}

/** The time limit of a search for a deletion, which may read the whole history. */
const SEARCH_MS = 120_000;

/**
 * Finds the last deletion of a key before a revision. A read cannot see when a key was deleted, but a
 * watch tells the history from its beginning. Null = there is none that the cluster remembers.
 */
export async function deletionBefore(
  connection: Connection,
  key: Bytes,
  revision: number,
): Promise<number | null> {
  const store = await spanOf(connection, key);
  const last = Math.min(revision - 1, store.revision);
  const timeout = AbortSignal.timeout(SEARCH_MS);
  let found: number | null = null;
  try {
    for await (const update of watch(connection, { key }, store.compact_revision + 1, timeout)) {
      for (const { isDelete, pair } of update.changes) {
        if (isDelete && pair.modRevision <= last) found = pair.modRevision;
      }
      if (update.revision >= last) return found;
    }
  } catch (error) {
    if (!timeout.aborted) throw error;
  }
  throw new Problem(0, "SearchUnfinished", "the search for a deletion did not reach the end of the history");
}
