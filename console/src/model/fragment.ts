import { bytesFromBase64, textFromBytes, type Bytes } from "./bytes";

/** What a link carries behind `#`, where no server sees it. */
export type Invitation = ({ secret: string } | { days: Record<string, string> }) & {
  id: string;
  /** The only keys to show; null = what the key may do. */
  prefix: Bytes | null;
  /** When the key ends, in seconds since 1970; null = never. */
  ends: number | null;
};

/** Reads `#link=` (a read-only link) and `#key=` (from the command line); null when it is neither. */
export function readInvitation(fragment: string): Invitation | null {
  const found = /^#(link|key)=([A-Za-z0-9_-]+)=*$/.exec(fragment);
  if (found === null) return null;
  const fields = readObject(found[2] ?? "");
  if (fields === null) return null;
  const { id, secret, days, prefix, ends } = fields;
  const proof = typeof secret === "string" ? { secret } : isTexts(days) ? { days } : null;
  if (typeof id !== "string" || proof === null) return null;
  return {
    id,
    ...proof,
    prefix: found[1] === "link" && typeof prefix === "string" ? bytesFromBase64(prefix) : null,
    ends: typeof ends === "number" ? ends : null,
  };
}

function isTexts(value: unknown): value is Record<string, string> {
  return (
    typeof value === "object" && value !== null && Object.values(value).every((it) => typeof it === "string")
  );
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
