import { signal } from "@preact/signals";

import { endSession, whoAmI, type WhoAmI } from "../api/access";
import { nodes } from "../api/cluster";
import { Connection, TIMEOUT_MS } from "../api/connection";
import { Problem, messageOf, noAnswer, problemOf } from "../api/problem";
import { Signer, deriveSession, type Credentials } from "../api/signer";
import type { Bytes } from "../model/bytes";
import type { Invitation } from "../model/fragment";
import { isAllowed, readableParts, type Access, type KeyRange } from "../model/ranges";
import type { RequestLimits } from "../model/transfer";
import { duration, moment } from "../model/words";
import { preferences } from "./preferences";

export interface Cluster {
  cluster_name: string;
  authentication: boolean;
  /** The node's own address, when the page came through a forwarded port. */
  authority?: string;
  deployment: "serve" | "serve-tls" | "etcd";
  limits: RequestLimits;
}

export interface Session {
  connection: Connection;
  cluster: Cluster;
  /** Null: this cluster asks nobody who they are. */
  who: WhoAmI | null;
  /** When it expires, in seconds since 1970; null without authentication. */
  ends: number | null;
  /** The only keys that the page shows; null = all that the key may read. */
  prefix: Bytes | null;
}

const STORED_AS = "chainfire-session";
/** When the page was last used: a tab that is restored later must not begin to count anew. */
const USED_AS = "chainfire-used";
/** How long the session of a typed access key lasts. */
const TYPED_SECONDS = 86_400;

const ENDED = "The session has expired or was signed out.";

/** Production pages come from the node whose address is signed; the development server is another. */
const AUTHORITY = import.meta.env.VITE_AUTHORITY ?? location.host;

export const session = signal<Session | null>(null);
/** Why the last session closed. */
export const farewell = signal<string | null>(null);

/** How far the node's clock, by which sessions expire, is ahead of this machine's. */
let clockOffsetMs = 0;

/** The node's time, in seconds since 1970. */
export function nodeSeconds(): number {
  return Math.floor((Date.now() + clockOffsetMs) / 1_000);
}

export async function readCluster(): Promise<Cluster> {
  const response = await fetch("/ui/cluster.json", {
    cache: "no-store",
    signal: AbortSignal.timeout(TIMEOUT_MS),
  }).catch(() => {
    throw noAnswer();
  });
  if (!response.ok) throw await problemOf(response);
  const date = response.headers.get("date");
  clockOffsetMs = date === null ? 0 : Date.parse(date) - Date.now();
  return (await response.json()) as Cluster;
}

/** The typed secret is not kept: a session is derived from it. */
export async function signInWithKey(cluster: Cluster, key: Credentials, isKept: boolean): Promise<void> {
  const ends = nodeSeconds() + TYPED_SECONDS;
  await signIn(cluster, { ...(await deriveSession(key, ends)), ends, prefix: null }, isKept);
}

/** Opens a session, after the node has accepted it. */
export async function signIn(cluster: Cluster, entry: Invitation | null, isKept: boolean): Promise<void> {
  const connection = connect(cluster, entry);
  const who = entry === null ? null : await identify(connection, entry.id);
  if (isKept && entry !== null) sessionStorage.setItem(STORED_AS, JSON.stringify(entry));
  farewell.value = null;
  session.value = { connection, cluster, who, ends: entry?.ends ?? null, prefix: entry?.prefix ?? null };
  startTimers();
}

function connect(cluster: Cluster, entry: Invitation | null): Connection {
  const authority = cluster.authority ?? AUTHORITY;
  const signer = entry === null ? null : new Signer(authority, cluster.cluster_name, entry);
  const connection: Connection = new Connection(signer, ({ code }) => {
    if (session.peek() === null) sessionStorage.removeItem(STORED_AS);
    if (session.peek()?.connection !== connection) return;
    close(code === "SessionEnded" ? ENDED : "The access key of this session was disabled or removed.");
  });
  return connection;
}

const IDENTIFY_MS = 2_000;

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

/** Reads the user's permissions again. They may have changed, or been unknown for lack of a quorum. */
export async function refreshWho(connection: Connection): Promise<void> {
  if (session.peek()?.who == null) return;
  const who = await whoAmI(connection);
  const current = session.peek();
  if (current?.connection !== connection) return;
  if (JSON.stringify(who) !== JSON.stringify(current.who)) session.value = { ...current, who };
}

/** Continues the session that this tab had before a reload, unless it is over. */
export async function resume(cluster: Cluster): Promise<void> {
  const text = sessionStorage.getItem(STORED_AS);
  if (text === null) return;
  const entry = JSON.parse(text) as Invitation;
  const reason = whyOver(entry.ends, Number(sessionStorage.getItem(USED_AS)));
  if (reason === null) await signIn(cluster, entry, true);
  else leave({ ...entry, connection: connect(cluster, entry) }, reason);
}

type Leaving = Pick<Session, "connection" | "ends" | "prefix">;

/** Forgets the session at once, and has the cluster end it, so that its link stops working. */
export async function signOut({ connection, ends }: Leaving, reason = "You have signed out."): Promise<void> {
  close("Ending the session…");
  const until = moment(new Date((ends ?? 0) * 1_000), preferences.peek().zone);
  const stays = `Its link stays valid until ${until}, unless its access key is disabled.`;
  try {
    farewell.value = (await endSession(connection)) ? reason : `${reason} ${stays}`;
  } catch (error) {
    const hasEnded = error instanceof Problem && error.endsSession;
    const failure = `This page has forgotten the session, but could not end it: ${messageOf(error)}.`;
    farewell.value = hasEnded ? reason : `${failure} ${stays}`;
  }
}

/** Others may use the same read-only link, so it ends only when somebody asks for that. */
function leave(left: Leaving, reason: string): void {
  if (left.prefix === null && reason !== ENDED) void signOut(left, reason);
  else close(reason);
}

/** Forgets the session in this page only. */
export function close(reason: string | null): void {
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
  if (reason !== null) leave(current, reason);
}

function whyOver(ends: number | null, usedAt: number): string | null {
  const { idleMinutes } = preferences.peek();
  if (ends !== null && nodeSeconds() >= ends) return ENDED;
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
