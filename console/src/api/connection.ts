import { hexFromArray, type Bytes } from "../model/bytes";
import { isAbort, noAnswer, outcomeUnknown, problemOf, type Problem } from "./problem";
import { encodeQuery, type Signer, type Unsigned } from "./signer";

/** Longer than a node works on a request (10 s). */
export const TIMEOUT_MS = 15_000;
const ATTEMPTS_MAX = 4;
/** After this long a read is not tried again: somebody waits to hear what is wrong. */
const READ_PATIENCE_MS = 5_000;
const RETRY_MS = 300;
const RETRY_AFTER_MS_MAX = 5_000;

/** Texts are given as the bytes that they are in UTF-8, as keys are. */
export type Parameters = Record<string, Bytes | number | undefined>;

export interface Options {
  query?: Parameters;
  body?: unknown;
  signal?: AbortSignal | undefined;
}

/** Sends requests to the node, signed. Reads are signed anew for each attempt, writes never. */
export class Connection {
  readonly #signer: Signer | null;
  readonly #onKeyRefused: (problem: Problem) => void;
  /** How far the node's clock is ahead of this machine's. */
  #clockOffsetMs = 0;

  /** Without a signer, requests are not signed: for nodes that want no authentication. */
  constructor(signer: Signer | null, onKeyRefused: (problem: Problem) => void) {
    this.#signer = signer;
    this.#onKeyRefused = onKeyRefused;
  }

  async get<T>(path: string, options: Options = {}): Promise<T> {
    const request = unsigned("GET", path, options);
    return (await (await this.#send(request, options.signal)).json()) as T;
  }

  /** `changes`: whether it writes. A write is applied once, however often it is sent. */
  async post<T>(path: string, body: unknown, changes: boolean, signal?: AbortSignal): Promise<T> {
    const request = unsigned("POST", path, { body });
    const response = changes ? await this.#write(request) : await this.#send(request, signal);
    return (await response.json()) as T;
  }

  /** Opens a response that does not end. */
  async open(path: string, query: Parameters, signal: AbortSignal): Promise<Response> {
    const request = unsigned("GET", path, { query });
    const response = await send(request, await this.#sign(request), signal);
    if (!response.ok) throw this.#told(await problemOf(response));
    return response;
  }

  async #sign(request: Unsigned): Promise<Record<string, string>> {
    if (this.#signer === null) return request.headers;
    return this.#signer.sign(request, new Date(Date.now() + this.#clockOffsetMs));
  }

  async #send(request: Unsigned, signal?: AbortSignal): Promise<Response> {
    const began = Date.now();
    for (let attempt = 1; ; attempt += 1) {
      const outcome = await attemptOf(request, await this.#sign(request), signal);
      if (outcome instanceof Response) return outcome;
      const isLate = this.#learnClock(outcome) && attempt === 1;
      const isLast = attempt === ATTEMPTS_MAX || Date.now() - began > READ_PATIENCE_MS;
      if (!isLate && (isLast || !isPassing(outcome.problem))) {
        throw this.#told(outcome.problem);
      }
      if (!isLate) await pause(outcome.waitMs * attempt, signal);
    }
  }

  /** The signature names the write: the same one sent again gets the first one's answer. */
  async #write(request: Unsigned): Promise<Response> {
    request.headers["x-chainfire-nonce"] = nonce();
    let headers = await this.#sign(request);
    let isInDoubt = false;
    for (let attempt = 1; ; attempt += 1) {
      const outcome = await attemptOf(request, headers);
      if (outcome instanceof Response) return outcome;
      if (attempt === 1 && this.#learnClock(outcome)) {
        // It was refused for its date, so it was not done.
        headers = await this.#sign(request);
        continue;
      }
      if (!isPassing(outcome.problem)) throw this.#told(outcome.problem);
      // That the last attempt was refused says nothing about an earlier one.
      isInDoubt ||= outcome.problem.isOutcomeUnknown;
      if (attempt === ATTEMPTS_MAX) throw isInDoubt ? outcomeUnknown() : outcome.problem;
      await pause(outcome.waitMs * attempt);
    }
  }

  #told(problem: Problem): Problem {
    if (problem.endsSession) this.#onKeyRefused(problem);
    return problem;
  }

  /** Signs by the node's clock from now on when this machine's is too far from it. */
  #learnClock({ problem, date }: Failure): boolean {
    if (problem.code !== "RequestTimeTooSkewed" || date === null) return false;
    this.#clockOffsetMs = date.getTime() - Date.now();
    return true;
  }
}

interface Failure {
  problem: Problem;
  waitMs: number;
  /** The node's clock, where it said. */
  date: Date | null;
}

async function attemptOf(
  request: Unsigned,
  headers: Record<string, string>,
  signal?: AbortSignal,
): Promise<Response | Failure> {
  const timeout = AbortSignal.timeout(TIMEOUT_MS);
  const either = signal === undefined ? timeout : AbortSignal.any([signal, timeout]);
  let response: Response;
  try {
    response = await send(request, headers, either);
    // A response that is cut off is no response.
    await response.clone().arrayBuffer();
  } catch (thrown) {
    if (isAbort(thrown)) throw thrown;
    return { problem: noAnswer(), waitMs: RETRY_MS, date: null };
  }
  if (response.ok) return response;
  const date = response.headers.get("date");
  const seconds = Number(response.headers.get("retry-after") ?? 0);
  return {
    problem: await problemOf(response),
    waitMs: Math.min(Math.max(seconds * 1_000, RETRY_MS), RETRY_AFTER_MS_MAX),
    date: date === null ? null : new Date(date),
  };
}

function send(request: Unsigned, headers: Record<string, string>, signal: AbortSignal): Promise<Response> {
  const query = encodeQuery(request.query);
  return fetch(query === "" ? request.path : `${request.path}?${query}`, {
    method: request.method,
    headers,
    body: request.body,
    signal,
    cache: "no-store",
    credentials: "omit",
    referrerPolicy: "no-referrer",
  });
}

function isPassing(problem: Problem): boolean {
  return problem.isOutcomeUnknown || problem.status === 503;
}

function unsigned(method: string, path: string, { query = {}, body }: Options): Unsigned {
  const given = Object.entries(query).filter(([, value]) => value !== undefined);
  return {
    method,
    path,
    query: given.map(([name, value]) => [name, String(value) as Bytes]),
    headers: body === undefined ? {} : { "content-type": "application/json" },
    body: body === undefined ? null : new TextEncoder().encode(JSON.stringify(body)),
  };
}

function nonce(): string {
  return hexFromArray(crypto.getRandomValues(new Uint8Array(12)));
}

function pause(ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(resolve, ms);
    signal?.addEventListener("abort", () => {
      clearTimeout(timer);
      reject(new DOMException("no longer wanted", "AbortError"));
    });
  });
}
