import { Sha256 } from "@aws-crypto/sha256-js";
import { SignatureV4, getSigningKey } from "@smithy/signature-v4";

import { percentFromBytes, type Bytes } from "../model/bytes";

/** Signing keys in hexadecimal, by the day in UTC (`YYYYMMDD`) whose requests they sign. */
export type DayKeys = Record<string, string>;

/** An access key with its secret, or with what was derived from that for a few days. */
export type Credentials = { id: string; secret: string } | { id: string; days: DayKeys };

const SERVICE = "chainfire";

/** Derives the signing keys for the days of some moments. */
export async function dayKeys(
  secret: string,
  region: string,
  moments: number[],
  service = SERVICE,
): Promise<DayKeys> {
  const keys: DayKeys = {};
  for (const moment of moments) {
    const day = new Date(moment).toISOString().slice(0, 10).replaceAll("-", "");
    const credentials = { accessKeyId: "", secretAccessKey: secret };
    const key = await getSigningKey(Sha256, credentials, day, region, service);
    keys[day] = Array.from(key, (byte) => byte.toString(16).padStart(2, "0")).join("");
  }
  return keys;
}

export type Query = [name: string, value: Bytes][];

export interface Unsigned {
  method: string;
  path: string;
  query: Query;
  headers: Record<string, string>;
  body: Uint8Array<ArrayBuffer> | null;
}

/** Encodes a query as it is signed and sent: sorted, byte by byte. */
export function encodeQuery(query: Query): string {
  return query
    .map(([name, value]) => `${name}=${percentFromBytes(value)}`)
    .sort()
    .join("&");
}

type HttpRequest = Parameters<SignatureV4["sign"]>[0];

/**
 * The library takes a query's values for text. Keys are bytes, so the query arrives here encoded,
 * behind the path.
 */
class ByteSigner extends SignatureV4 {
  protected override createCanonicalRequest(
    request: Exclude<HttpRequest, string>,
    headers: Record<string, string>,
    payloadHash: string,
  ): string {
    const [path = "/", query = ""] = request.path.split("?");
    const names = Object.keys(headers).sort();
    const lines = names.map((name) => `${name}:${headers[name] ?? ""}`);
    return [request.method, path, query, ...lines, "", names.join(";"), payloadHash].join("\n");
  }
}

export class Signer {
  readonly #signer: ByteSigner;
  readonly #authority: string;

  /** `authority` is the node's own address, HOST:PORT; the region is the cluster's name. */
  constructor(authority: string, region: string, credentials: Credentials, service = SERVICE) {
    this.#authority = authority;
    this.#signer = new ByteSigner({
      service,
      region,
      credentials: {
        accessKeyId: credentials.id,
        secretAccessKey: "secret" in credentials ? credentials.secret : "",
      },
      // Pages that came over plain HTTP have no digest of the browser's own.
      sha256: Sha256,
      uriEscapePath: false,
    });
    if (!("days" in credentials)) return;
    // The library takes no derived key, so its private method is replaced. On a day without a key the
    // node still answers, and says so if it is this machine's clock that is wrong.
    const find = async (_credentials: unknown, _region: string, day: string) =>
      Uint8Array.from((credentials.days[day] ?? "00").match(/../g) ?? [], (byte) => parseInt(byte, 16));
    Object.assign(this.#signer, { getSigningKey: find });
  }

  /** Returns the headers to send. `host` is signed, and set by the browser. */
  async sign(request: Unsigned, at: Date): Promise<Record<string, string>> {
    const query = encodeQuery(request.query);
    // Through a forwarded port the browser's `host` is not the node's.
    const isForwarded = this.#authority !== (globalThis.location?.host ?? this.#authority);
    const forwarded = isForwarded ? { "x-chainfire-host": this.#authority } : {};
    const signed = await this.#signer.sign(
      {
        method: request.method,
        protocol: "http:",
        hostname: this.#authority,
        path: query === "" ? request.path : `${request.path}?${query}`,
        headers: { ...request.headers, ...forwarded, host: this.#authority },
        body: request.body ?? "",
      },
      { signingDate: at },
    );
    const { host: _, ...headers } = signed.headers;
    return headers;
  }
}
