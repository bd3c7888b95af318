import { signal } from "@preact/signals";

import { whoAmI, type WhoAmI } from "../api/access";
import { nodes } from "../api/cluster";
import { Connection } from "../api/connection";
import { Problem, noAnswer, problemOf } from "../api/problem";
import { Signer, dayKeys, type Credentials } from "../api/signer";
import type { Bytes } from "../model/bytes";
import { isAllowed, readableParts, type Access, type KeyRange } from "../model/ranges";
import { duration } from "../model/words";
import { preferences } from "./preferences";

export interface Cluster {
  cluster_name: string;
  authentication: boolean;
  /** The node's own address, when the page came through a forwarded port. */
  authority?: string;
}

export interface Session {
  connection: Connection;
  cluster: Cluster;
  /** Null: this cluster asks nobody who they are. */
  who: WhoAmI | null;
  /** When the key ends, in seconds since 1970; null = it does not. */
  ends: number | null;
  /** The only keys that the page shows; null = all that the key may read. */
  prefix: Bytes | null;
}

export type Entry = Credentials & {
  ends: number | null;
  prefix: Bytes | null;
};

const STORED_AS = "chainfire-session";
/** When the page was last used: a tab that is restored later must not begin to count anew. */
const USED_AS = "chainfire-used";
const DAY_MS = 86_400_000;

/** Production pages come from the node whose address is signed; the development server is another. */
const AUTHORITY = import.meta.env.VITE_AUTHORITY ?? location.host;

export const session = signal<Session | null>(null);
/** Why the last session closed. */
export const farewell = signal<string | null>(null);

export async function readCluster(): Promise<Cluster> {
  const response = await fetch("/ui/cluster.json", { cache: "no-store" }).catch(() => {
    throw noAnswer();
  });
  if (!response.ok) throw await problemOf(response);
  return (await response.json()) as Cluster;
}

/** Opens a session, after the node has accepted its key. */
export async function signIn(cluster: Cluster, entry: Entry | null, isKept: boolean): Promise<void> {
  if (entry?.ends != null && entry.ends * 1_000 <= Date.now()) {
    throw new Problem(403, "KeyEnded", "this link has expired; ask for a new one");
  }
  const signer =
    entry === null ? null : new Signer(cluster.authority ?? AUTHORITY, cluster.cluster_name, entry);
  const connection = new Connection(signer, () => {
    sessionStorage.removeItem(STORED_AS);
    if (session.peek() !== null)
      signOut("The node no longer accepts this access key. It has expired or was disabled.");
  });
  const who = entry === null ? null : await identify(connection, entry.id);
  if (isKept && entry !== null)
    sessionStorage.setItem(STORED_AS, JSON.stringify(await storable(cluster, entry)));
  farewell.value = null;
  session.value = { connection, cluster, who, ends: entry?.ends ?? null, prefix: entry?.prefix ?? null };
  startTimers();
  if (who !== null && !who.isKnown) void learnWho(connection);
}

/** A secret that does not expire is never stored: the signing keys up to the end of tomorrow are. */
async function storable(cluster: Cluster, entry: Entry): Promise<Entry> {
  if (!("secret" in entry) || entry.ends !== null) return entry;
  const now = Date.now();
  // Yesterday's is for a node whose clock is behind.
  const days = await dayKeys(entry.secret, cluster.cluster_name, [now - DAY_MS, now, now + DAY_MS]);
  const ends = ((Math.floor(now / DAY_MS) + 2) * DAY_MS) / 1_000;
  return { id: entry.id, days, ends, prefix: entry.prefix };
}

const IDENTIFY_MS = 2_000;
const IDENTIFY_AGAIN_MS = 5_000;

/**
 * Asks who signs. Without a quorum the cluster cannot say, and then the overview is needed most: a
 * key that any node accepts opens a session for a user with no known rights.
 */
async function identify(connection: Connection, id: string): Promise<WhoAmI> {
  const known = whoAmI(connection);
  const stranger = async (): Promise<WhoAmI> => {
    await nodes(connection);
    await new Promise((resolve) => setTimeout(resolve, IDENTIFY_MS));
    return { user: id, keyId: id, roles: [], permissions: [], onlyReads: null, isKnown: false };
  };
  // A key for one prefix may not ask for the nodes; it waits for the other answer.
  return Promise.race([known, stranger().catch(() => known)]);
}

/** Asks again until the cluster can say who signs, or the session is over. */
async function learnWho(connection: Connection): Promise<void> {
  while (session.peek()?.connection === connection) {
    try {
      const who = await whoAmI(connection);
      const current = session.peek();
      if (current?.connection === connection) session.value = { ...current, who };
      return;
    } catch {
      // The pages show what is wrong with the cluster.
      await new Promise((resolve) => setTimeout(resolve, IDENTIFY_AGAIN_MS));
    }
  }
}

export function storedEntry(): Entry | null {
  const text = sessionStorage.getItem(STORED_AS);
  if (text === null) return null;
  const entry = JSON.parse(text) as Entry;
  const reason = whyOver(entry.ends, Number(sessionStorage.getItem(USED_AS)));
  if (reason !== null) signOut(reason);
  return reason === null ? entry : null;
}

export function signOut(reason: string | null): void {
  sessionStorage.removeItem(STORED_AS);
  clearInterval(timer);
  farewell.value = reason;
  session.value = null;
}

const CHECK_MS = 1_000;
let timer: ReturnType<typeof setInterval> | undefined;
let lastUse = Date.now();

function startTimers(): void {
  lastUse = Date.now();
  sessionStorage.setItem(USED_AS, String(lastUse));
  clearInterval(timer);
  timer = setInterval(closeWhenOver, CHECK_MS);
}

function closeWhenOver(): void {
  const current = session.peek();
  if (current === null || current.who === null) return;
  const reason = whyOver(current.ends, lastUse);
  if (reason !== null) signOut(reason);
}

function whyOver(ends: number | null, usedAt: number): string | null {
  const { idleMinutes } = preferences.peek();
  if (ends !== null && Date.now() >= ends * 1_000) return "The session has expired.";
  if (Date.now() - usedAt < idleMinutes * 60_000) return null;
  return `The session was closed after ${duration(idleMinutes * 60)} of inactivity.`;
}

addEventListener("pagehide", () => sessionStorage.setItem(USED_AS, String(lastUse)));

for (const used of ["pointerdown", "pointermove", "keydown", "wheel", "touchstart"]) {
  // A machine that slept wakes with an old session: that one closes first.
  const note = () => {
    closeWhenOver();
    lastUse = Date.now();
  };
  addEventListener(used, note, { passive: true, capture: true });
}

/** Whether the user may do everything: look after members, users and keys. */
export function isRoot({ who }: Session): boolean {
  return who === null || (who.roles.includes("root") && who.onlyReads === null);
}

/** The parts of a range that the user may read. */
export function partsToRead(current: Session, keys: KeyRange): KeyRange[] {
  const { who } = current;
  if (who === null || may(current, "read", keys)) return [keys];
  return readableParts(
    who.onlyReads === null ? who.permissions : [{ ...who.onlyReads, permission: "read" }],
    keys,
  );
}

/** Whether to offer it. The node decides, also when this is wrong. */
export function may(current: Session, access: Access, keys: KeyRange): boolean {
  const { who } = current;
  if (isRoot(current) || who === null) return true;
  // The node says what is wrong when it cannot read, and why.
  if (!who.isKnown) return access === "read";
  if (who.onlyReads === null) return isAllowed(who.permissions, access, keys);
  return access === "read" && isAllowed([{ ...who.onlyReads, permission: "read" }], "read", keys);
}
