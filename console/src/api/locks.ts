import { bytesFromBase64, type Bytes } from "../model/bytes";
import type { Connection } from "./connection";

export interface Candidate {
  lease: string;
  ttlSeconds: number;
  /** Since when it waits, or holds. */
  revision: number;
  /** The start of what it says of itself; empty for locks. */
  value: Bytes;
  isValueCut: boolean;
}

export interface Lock {
  name: Bytes;
  /** An older key under the lock's prefix, for which every candidate waits; null = the first one holds. */
  blockedBy: Bytes | null;
  count: number;
  /** The first ones, in the order of their turns. */
  candidates: Candidate[];
}

export interface LockPage {
  locks: Lock[];
  /** The name after which the next page begins; null = there is none. */
  next: Bytes | null;
}

interface WireLock {
  name: string;
  blocked_by: string | null;
  count: number;
  candidates: {
    lease: string;
    ttl_seconds: number;
    create_revision: number;
    value: string;
    value_bytes: number;
  }[];
}

export async function locks(connection: Connection, after?: Bytes, signal?: AbortSignal): Promise<LockPage> {
  const page = await connection.get<{ locks: WireLock[]; next: string | null }>("/v1/locks", {
    query: { after },
    signal,
  });
  return {
    locks: page.locks.map(lockFromWire),
    next: page.next === null ? null : bytesFromBase64(page.next),
  };
}

function lockFromWire(wire: WireLock): Lock {
  return {
    name: bytesFromBase64(wire.name),
    blockedBy: wire.blocked_by === null ? null : bytesFromBase64(wire.blocked_by),
    count: wire.count,
    candidates: wire.candidates.map((candidate) => {
      const value = bytesFromBase64(candidate.value);
      return {
        lease: candidate.lease,
        ttlSeconds: candidate.ttl_seconds,
        revision: candidate.create_revision,
        value,
        isValueCut: value.length < candidate.value_bytes,
      };
    }),
  };
}
