import type { Connection } from "./connection";

export interface ArchivePoint {
  index: number;
  revision: number;
  /** Unix time, by the clock of the leader at that time. */
  time_ms: number;
}

export interface ArchiveRange {
  from: ArchivePoint;
  to: ArchivePoint;
}

export interface ArchiveStatus {
  url: string;
  /** The newest restorable ranges, in log order. Between two of them is a gap. */
  ranges: ArchiveRange[];
  /** The age of the oldest change of keys that cannot be restored. */
  lag_seconds: number;
  error: string | null;
}

/** Empty if the node has no archive. */
export function archives(connection: Connection, signal?: AbortSignal): Promise<ArchiveStatus[]> {
  return connection.get("/v1/archive", { signal });
}
