import { bytesFromBase64, bytesFromText, type Bytes } from "../model/bytes";
import { leaseName } from "../model/locks";
import type { Connection } from "./connection";
import { Problem } from "./problem";

export interface Lease {
  /** In decimal digits: more than a number holds exactly. */
  id: string;
  ttlSeconds: number;
  grantedSeconds: number;
  keys: Bytes[];
  /** Whether it has more keys than are named here. */
  hasMoreKeys: boolean;
}

interface WireLease {
  id: string;
  ttl_seconds: number;
  granted_ttl_seconds: number;
  keys: string[];
  keys_more: boolean;
}

export interface LeasePage {
  more: boolean;
  leases: Lease[];
}

export async function leases(
  connection: Connection,
  after?: string,
  signal?: AbortSignal,
): Promise<LeasePage> {
  const query = { after: after === undefined ? undefined : bytesFromText(after), limit: 100 };
  const page = await connection.get<{ more: boolean; leases: WireLease[] }>("/v1/leases", { query, signal });
  return {
    more: page.more,
    leases: page.leases.map((lease) => ({
      id: lease.id,
      ttlSeconds: lease.ttl_seconds,
      grantedSeconds: lease.granted_ttl_seconds,
      keys: lease.keys.map(bytesFromBase64),
      hasMoreKeys: lease.keys_more,
    })),
  };
}

export async function grantLease(connection: Connection, ttlSeconds: number): Promise<string> {
  const request = { TTL: String(ttlSeconds) };
  return (await connection.post<{ ID: string }>("/v1/lease/grant", request, true)).ID;
}

export async function revokeLease(connection: Connection, id: string): Promise<void> {
  try {
    await connection.post("/v1/lease/revoke", { ID: id }, true);
  } catch (error) {
    if (error instanceof Problem)
      error.message = error.message.replace(`lease ${id}`, `lease ${leaseName(id)}`);
    throw error;
  }
}

/** Returns the keys of a lease that the user may read; null when the lease has ended. */
export async function keysOfLease(
  connection: Connection,
  id: string,
  signal?: AbortSignal,
): Promise<Bytes[] | null> {
  const request = { ID: id, keys: true };
  const wire = await connection.post<{ TTL?: string; keys?: string[] }>(
    "/v1/lease/timetolive",
    request,
    false,
    signal,
  );
  return Number(wire.TTL ?? 0) < 0 ? null : (wire.keys ?? []).map(bytesFromBase64);
}

export interface TimeToLive {
  ttlSeconds: number;
  grantedSeconds: number;
}

/** Null when the lease has ended. */
export async function timeToLive(
  connection: Connection,
  id: string,
  signal?: AbortSignal,
): Promise<TimeToLive | null> {
  const wire = await connection.post<{ TTL?: string; grantedTTL?: string }>(
    "/v1/lease/timetolive",
    { ID: id },
    false,
    signal,
  );
  const ttlSeconds = Number(wire.TTL ?? 0);
  return ttlSeconds < 0 ? null : { ttlSeconds, grantedSeconds: Number(wire.grantedTTL ?? 0) };
}
