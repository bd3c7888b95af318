import { useEffect, useState } from "preact/hooks";

import { Problem } from "../../api/problem";
import { watch, type Change } from "../../api/watch";
import { untilVisible, useSession, whileVisible } from "../../app/hooks";
import type { Bytes } from "../../model/bytes";

/** Further keys are not marked. */
export const CHANGES_MAX = 2_000;
const RETRY_MS = 2_000;

export interface Changes {
  /** The last change of each key since the list was read. */
  byKey: ReadonlyMap<Bytes, Change>;
  isLive: boolean;
}

const NOTHING: Changes = { byKey: new Map(), isLive: false };

/** Follows the changes under a prefix after a revision; null = not yet, or not at all. */
export function useChanges(prefix: Bytes, after: number | null): Changes {
  const { connection } = useSession();
  const [changes, setChanges] = useState<Changes>(NOTHING);
  useEffect(() => {
    setChanges(NOTHING);
    if (after === null) return;
    const controller = new AbortController();
    const { signal } = controller;
    const follow = async () => {
      let told = after;
      while (!signal.aborted) {
        await untilVisible();
        const seen = whileVisible(signal);
        try {
          for await (const update of watch(connection, { prefix }, told + 1, seen)) {
            told = Math.max(told, update.revision);
            setChanges(({ byKey }) => ({ byKey: added(byKey, update.changes), isLive: true }));
          }
        } catch (error) {
          // A refusal stays one; the list says by itself what it could not read.
          if (isRefusal(error)) return;
        } finally {
          if (!signal.aborted) setChanges(({ byKey }) => ({ byKey, isLive: false }));
        }
        if (!seen.aborted) await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
      }
    };
    void follow();
    return () => controller.abort();
  }, [connection, prefix, after]);
  return changes;
}

function isRefusal(error: unknown): boolean {
  return error instanceof Problem && error.status >= 400 && error.status < 500;
}

function added(byKey: ReadonlyMap<Bytes, Change>, changes: Change[]): ReadonlyMap<Bytes, Change> {
  if (changes.length === 0) return byKey;
  const next = new Map(byKey);
  for (const change of changes) {
    if (next.size < CHANGES_MAX || next.has(change.pair.key)) next.set(change.pair.key, change);
  }
  return next;
}
