import type { Connection } from "./connection";

export interface NodeStatus {
  role: "leader" | "follower" | "learner" | "candidate";
  leader_id: number | null;
  term: number;
  last_log_index: number;
  applied_index: number;
  revision: number;
  compact_revision: number;
  /** Of all files, the log's included. */
  db_size_bytes: number;
  log_size_bytes: number;
  version: string;
  untrusted: string[];
  used_bytes: number;
  limit_bytes: number;
  full: boolean;
  deletes: { revision: number; deleted: number }[];
  clock_ms: number;
}

export interface ClusterNode {
  id: number;
  name: string;
  peer_addr: string;
  client_addr: string;
  role: "voter" | "learner" | "joining";
  /** Null: the node did not answer. */
  status: NodeStatus | null;
  unheard_ms: number | null;
  /** Null: it takes no scheduled backups, or does not report them. */
  backup: Backup | null;
}

export interface Backup {
  every_seconds: number;
  /** Null: there is no backup yet. */
  age_seconds: number | null;
  overdue: boolean;
  error: string | null;
}

export interface Sample {
  at: number;
  writes: number;
  reads: number;
  failures: number;
  write_p50_us: number;
  write_p99_us: number;
  read_p50_us: number;
  read_p99_us: number;
  sync_p99_us: number;
}

export interface Rates {
  node_id: number;
  step_seconds: number;
  samples: Sample[];
}

export interface Join {
  join_id: number;
  id: number;
  name: string;
  peer_addr: string;
  client_addr: string;
  phase:
    | "seeding"
    | "waiting"
    | "adding"
    | "catching-up"
    | "promoting"
    | "undoing"
    | "joined"
    | "failed"
    | "cancelled"
    | "expected";
  stage: string;
  source: number | null;
  snapshot_index: number | null;
  sent_bytes: number;
  total_bytes: number;
  bytes_per_second: number;
  lag_entries: number | null;
  snapshots: number;
  elapsed_ms: number;
  reason: string | null;
}

export type MemberChange =
  | { change: "add"; node: string; learner: boolean }
  | { change: "expect"; peer_addr: string; learner: boolean }
  | { change: "cancel"; node: string }
  | { change: "promote" | "demote" | "remove"; node: string; force: boolean }
  | { change: "replace"; old: string; new: string; force: boolean }
  | { change: "move-leader"; to?: string };

export function nodes(connection: Connection, signal?: AbortSignal): Promise<ClusterNode[]> {
  return connection.get("/v1/nodes", { signal });
}

export function rates(connection: Connection, node: number, signal?: AbortSignal): Promise<Rates> {
  return connection.get("/v1/rates", { query: { node }, signal });
}

export function joins(connection: Connection, signal?: AbortSignal): Promise<Join[]> {
  return connection.get("/v1/joins", { signal });
}

export function changeMember(connection: Connection, change: MemberChange): Promise<{ node_id: number }> {
  return connection.post("/v1/members", change, true);
}
