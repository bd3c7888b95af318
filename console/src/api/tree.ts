import { bytesFromBase64, type Bytes } from "../model/bytes";
import type { Connection } from "./connection";

/** What lies directly under a prefix: a folder, or a key without its value. */
export type Entry =
  | { kind: "folder"; name: Bytes }
  | { kind: "key"; name: Bytes; bytes: number; modRevision: number; version: number; lease: string };

export interface TreePage {
  revision: number;
  /** The oldest revision that can be read. */
  compact_revision: number;
  more: boolean;
  entries: Entry[];
}

type WireEntry =
  { folder: string } | { key: string; bytes: number; mod_revision: number; version: number; lease: string };

const TREE_PAGE_MAX = 1_000;

export interface TreeOptions {
  prefix: Bytes;
  /** Empty = no folders: a flat list. */
  separator: Bytes;
  after?: Bytes | undefined;
  /** 0 = now. */
  revision?: number;
}

export async function tree(
  connection: Connection,
  options: TreeOptions,
  signal?: AbortSignal,
): Promise<TreePage> {
  const { prefix, separator, after, revision = 0 } = options;
  const page = await connection.get<Omit<TreePage, "entries"> & { entries: WireEntry[] }>("/v1/tree", {
    query: {
      prefix,
      after,
      separator: separator === "" ? undefined : separator,
      revision: revision === 0 ? undefined : revision,
      limit: TREE_PAGE_MAX,
    },
    signal,
  });
  return { ...page, entries: page.entries.map(entryFromWire) };
}

/** The oldest and the newest revision of the store, for whoever may read this one key. */
export function spanOf(
  connection: Connection,
  key: Bytes,
): Promise<Pick<TreePage, "revision" | "compact_revision">> {
  return connection.get("/v1/tree", { query: { key } });
}

function entryFromWire(wire: WireEntry): Entry {
  if ("folder" in wire) return { kind: "folder", name: bytesFromBase64(wire.folder) };
  const { key, bytes, mod_revision: modRevision, version, lease } = wire;
  return { kind: "key", name: bytesFromBase64(key), bytes, modRevision, version, lease };
}
