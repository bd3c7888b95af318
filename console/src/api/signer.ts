import { Sha256 } from "@aws-crypto/sha256-js";
import { SignatureV4 } from "@smithy/signature-v4";

import { hexFromArray, percentFromBytes, type Bytes } from "../model/bytes";

/** An access key, or a session that is derived from one. */
export interface Credentials {
  id: string;
  secret: string;
}

const SERVICE = "chainfire";

/** Derives a session that nodes accept until `ends`, as `src/auth/console_session.rs` does. */
export async function deriveSession(
  key: Credentials,
  ends: number,
  nonce = crypto.getRandomValues(new BigUint64Array(1)).join(),
): Promise<Credentials> {
  const id = `${key.id}.${ends}.${nonce}`;
  const mac = new Sha256(key.secret);
  mac.update(`chainfire console session\n${id}`);
  return { id, secret: hexFromArray(await mac.digest()) };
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
      credentials: { accessKeyId: credentials.id, secretAccessKey: credentials.secret },
      // Pages that came over plain HTTP have no digest of the browser's own.
      sha256: Sha256,
      uriEscapePath: false,
    });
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
