import { bytesFromBase64, textFromBytes, type Bytes } from "./bytes";

/** What a link carries behind `#`, where no server sees it. */
export interface Invitation {
  id: string;
  secret: string;
  /** The only keys to show; null = what the key may do. */
  prefix: Bytes | null;
  /** When its session ends, in seconds since 1970. */
  ends: number;
}

/** Reads `#link=` (a read-only link) and `#key=` (from the command line); null when it is neither. */
export function readInvitation(fragment: string): Invitation | null {
  const found = /^#(link|key)=([A-Za-z0-9_-]+)=*$/.exec(fragment);
  if (found === null) return null;
  const fields = readObject(found[2] ?? "");
  if (fields === null) return null;
  const { id, secret, prefix, ends } = fields;
  if (typeof id !== "string" || typeof secret !== "string" || typeof ends !== "number") return null;
  return {
    id,
    secret,
    prefix: found[1] === "link" && typeof prefix === "string" ? bytesFromBase64(prefix) : null,
    ends,
  };
}

function readObject(base64url: string): Record<string, unknown> | null {
  try {
    const text = textFromBytes(bytesFromBase64(base64url.replace(/-/g, "+").replace(/_/g, "/")));
    const value: unknown = JSON.parse(text ?? "");
    return typeof value === "object" && value !== null ? { ...value } : null;
  } catch {
    return null;
  }
}

export interface LinkFields {
  id: string;
  secret: string;
  prefix: string;
  ends: number;
}

export function writeLink(page: string, fields: LinkFields): string {
  const base64 = btoa(JSON.stringify(fields));
  return `${page}#link=${base64.replace(/\+/g, "-").replace(/\//g, "_").replace(/=+$/, "")}`;
}
