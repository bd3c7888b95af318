import { signal as reactive } from "@preact/signals";
import { useEffect, useRef, useState } from "preact/hooks";

import type { Connection } from "../api/connection";
import { Problem, isAbort } from "../api/problem";
import { session, type Session } from "./session";

/** The session of a page that is shown only while there is one. */
export function useSession(): Session {
  const current = session.value;
  if (current === null) throw new Error("this page needs a session");
  return current;
}

/** How often a page reads again what it shows, unless it has a reason for another pace. */
export const REFRESH_MS = 3_000;

/** A refresh that takes longer counts as failed until it succeeds. */
const OVERDUE_MS = 5_000;

/** When each value was read that is on the screen and cannot be refreshed. */
export const staleTimes = reactive<readonly Date[]>([]);

export interface Loaded<T> {
  value: T | null;
  error: unknown;
  /** When the value was read, if it cannot be refreshed. */
  staleSince: Date | null;
  reload: () => void;
}

interface LoadState<T> {
  inputs: readonly unknown[];
  read: { value: T; at: Date } | null;
  error: unknown;
  isStale: boolean;
}

/**
 * Loads when `inputs` change, and then every `everyMs` while the page is visible. A value is only
 * returned for the inputs that it was loaded for. It stays during a refresh, a pause and a failure;
 * after a failure, the frame of the page says how old it is.
 */
export function useLoad<T>(
  load: (connection: Connection, signal: AbortSignal) => Promise<T>,
  inputs: readonly unknown[],
  everyMs = 0,
  isPaused = false,
): Loaded<T> {
  const { connection } = useSession();
  const nothing: LoadState<T> = { inputs, read: null, error: null, isStale: false };
  const current = (state: LoadState<T>) =>
    state.inputs.every((input, index) => input === inputs[index]) ? state : nothing;
  const [state, setState] = useState(nothing);
  const [round, setRound] = useState(0);
  const latest = useRef(load);
  latest.current = load;

  useEffect(() => {
    if (isPaused) return;
    const controller = new AbortController();
    const { signal } = controller;
    const update = (change: Partial<LoadState<T>>) => {
      if (!signal.aborted) setState((known) => ({ ...current(known), ...change }));
    };
    update({});
    void repeat(signal, everyMs, async () => {
      const overdue = setTimeout(() => update({ isStale: true }), OVERDUE_MS);
      try {
        const value = await latest.current(connection, signal);
        update({ read: { value, at: new Date() }, error: null, isStale: false });
      } catch (error) {
        if (!isAbort(error)) update({ error, isStale: true });
        // Each repetition of a refused request would be a line in the audit log.
        if (error instanceof Problem && error.status === 403) controller.abort();
      } finally {
        clearTimeout(overdue);
      }
    });
    return () => controller.abort();
  }, [connection, round, everyMs, isPaused, ...inputs]);

  const { read, error, isStale } = current(state);
  const staleSince = isStale && read !== null ? read.at : null;
  useEffect(() => {
    if (staleSince === null) return;
    staleTimes.value = [...staleTimes.peek(), staleSince];
    return () => {
      staleTimes.value = staleTimes.peek().filter((at) => at !== staleSince);
    };
  }, [staleSince]);
  return { value: read?.value ?? null, error, staleSince, reload: () => setRound((number) => number + 1) };
}

async function repeat(signal: AbortSignal, everyMs: number, work: () => Promise<void>): Promise<void> {
  while (!signal.aborted) {
    await work();
    if (everyMs === 0) return;
    await new Promise((resolve) => setTimeout(resolve, everyMs));
    await untilVisible();
  }
}

export function untilVisible(): Promise<void> {
  if (!document.hidden) return Promise.resolve();
  return new Promise((resolve) => {
    document.addEventListener("visibilitychange", () => resolve(), { once: true });
  });
}

/** A signal that also ends when the page is hidden: a browser has few connections for all its tabs. */
export function whileVisible(signal: AbortSignal): AbortSignal {
  const hidden = new AbortController();
  document.addEventListener("visibilitychange", () => hidden.abort(), { once: true, signal });
  return AbortSignal.any([signal, hidden.signal]);
}

export interface Action {
  /** Runs it; `true` when it went well. */
  run: (work: (signal: AbortSignal) => Promise<void>) => Promise<boolean>;
  /** Aborts the signal of the running work, as leaving the page does. */
  stop: () => void;
  isBusy: boolean;
  error: unknown;
  clear: () => void;
}

/** Something that a person starts and waits for. */
export function useAction(): Action {
  const [isBusy, setBusy] = useState(false);
  const [error, setError] = useState<unknown>(null);
  const running = useRef<AbortController | null>(null);
  const stop = () => running.current?.abort();
  useEffect(() => stop, []);
  const run: Action["run"] = async (work) => {
    running.current = new AbortController();
    setBusy(true);
    setError(null);
    try {
      await work(running.current.signal);
      return true;
    } catch (thrown) {
      if (!isAbort(thrown)) setError(thrown);
      return false;
    } finally {
      setBusy(false);
    }
  };
  return { run, stop, isBusy, error, clear: () => setError(null) };
}

export function useDebounced<T>(value: T, ms: number): T {
  const [settled, setSettled] = useState(value);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(value), ms);
    return () => clearTimeout(timer);
  }, [value, ms]);
  return settled;
}
