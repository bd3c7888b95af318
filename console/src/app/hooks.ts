import { useEffect, useRef, useState } from "preact/hooks";

import type { Connection } from "../api/connection";
import { isAbort } from "../api/problem";
import { session, type Session } from "./session";

/** The session of a page that is shown only while there is one. */
export function useSession(): Session {
  const current = session.value;
  if (current === null) throw new Error("this page needs a session");
  return current;
}

export interface Loaded<T> {
  value: T | null;
  error: unknown;
  reload: () => void;
}

/**
 * Loads when `inputs` change, and then every `everyMs` while the page is visible. An error keeps the
 * value that was there before, and so does a pause.
 */
export function useLoad<T>(
  load: (connection: Connection, signal: AbortSignal) => Promise<T>,
  inputs: readonly unknown[],
  everyMs = 0,
  isPaused = false,
): Loaded<T> {
  const { connection } = useSession();
  const [state, setState] = useState<{ value: T | null; error: unknown }>({ value: null, error: null });
  const [round, setRound] = useState(0);
  const latest = useRef(load);
  latest.current = load;
  const loadedFor = useRef<readonly unknown[]>(inputs);

  useEffect(() => {
    if (isPaused) return;
    const controller = new AbortController();
    const isNew = loadedFor.current.some((input, index) => input !== inputs[index]);
    loadedFor.current = inputs;
    if (isNew) setState({ value: null, error: null });
    void repeat(controller.signal, everyMs, async () => {
      try {
        const value = await latest.current(connection, controller.signal);
        if (!controller.signal.aborted) setState({ value, error: null });
      } catch (error) {
        if (!controller.signal.aborted && !isAbort(error)) setState(({ value }) => ({ value, error }));
      }
    });
    return () => controller.abort();
  }, [connection, round, everyMs, isPaused, ...inputs]);

  return { ...state, reload: () => setRound((number) => number + 1) };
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
  run: (work: () => Promise<void>) => Promise<boolean>;
  isBusy: boolean;
  error: unknown;
  clear: () => void;
}

/** Something that a person starts and waits for. */
export function useAction(): Action {
  const [isBusy, setBusy] = useState(false);
  const [error, setError] = useState<unknown>(null);
  const run = async (work: () => Promise<void>): Promise<boolean> => {
    setBusy(true);
    setError(null);
    try {
      await work();
      return true;
    } catch (thrown) {
      setError(thrown);
      return false;
    } finally {
      setBusy(false);
    }
  };
  return { run, isBusy, error, clear: () => setError(null) };
}

export function useDebounced<T>(value: T, ms: number): T {
  const [settled, setSettled] = useState(value);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(value), ms);
    return () => clearTimeout(timer);
  }, [value, ms]);
  return settled;
}
