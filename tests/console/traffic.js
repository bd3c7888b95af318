// Signed HTTP requests with any user agent, which the command line cannot send.
import { createHash, createHmac } from "node:crypto";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

const PAUSE_MS = 200;

const digest = (text) => createHash("sha256").update(text).digest("hex");
const hmac = (key, text) => createHmac("sha256", key).update(text).digest();

/** Posts etcd's JSON to the node that serves the console at `page`, and returns the status. */
export async function post({ page, key, agent }, path, json) {
  const [url, body] = [new URL(path, page), JSON.stringify(json)];
  const date = new Date().toISOString().replace(/[-:]|\.\d+/g, "");
  const scope = [date.slice(0, 8), "chainfire", "chainfire", "aws4_request"];
  const names = "host;x-amz-date";
  const canonical = `POST\n${path}\n\nhost:${url.host}\nx-amz-date:${date}\n\n${names}\n${digest(body)}`;
  const signature = hmac(
    scope.reduce((key, part) => hmac(key, part), `AWS4${key.secret}`),
    `AWS4-HMAC-SHA256\n${date}\n${scope.join("/")}\n${digest(canonical)}`,
  ).toString("hex");
  const headers = {
    authorization: `AWS4-HMAC-SHA256 Credential=${key.id}/${scope.join("/")}, SignedHeaders=${names}, Signature=${signature}`,
    "content-type": "application/json",
    "user-agent": agent,
    "x-amz-date": date,
  };
  const response = await fetch(url, { method: "POST", headers, body });
  await response.arrayBuffer();
  return response.status;
}

/** Forwards a port of its own to the node that serves the console at `page`. */
export async function forward(page) {
  const tunnel = createServer((near) => {
    const far = connect(Number(new URL(page).port), "127.0.0.1");
    near.on("error", () => far.destroy()).pipe(far);
    far.on("error", () => near.destroy()).pipe(near);
  });
  await once(tunnel.listen(0, "127.0.0.1").unref(), "listening");
  return tunnel;
}

/** Returns the session in a link. */
export function sessionOf(link) {
  return JSON.parse(Buffer.from(link.trim().split(/#\w+=/)[1], "base64url"));
}

/** Repeats a request. Returns a function that ends this, and fails if a request got no response. */
export function repeat(request) {
  let isStopped = false;
  const ended = (async () => {
    while (!isStopped) await Promise.all([request(), sleep(PAUSE_MS)]);
  })();
  ended.catch(() => {});
  return () => {
    isStopped = true;
    return ended;
  };
}
