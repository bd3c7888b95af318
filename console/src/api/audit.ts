import { bytesFromText } from "../model/bytes";
import type { Connection } from "./connection";

export interface AuditLine {
  time: string;
  user?: string;
  key_id?: string;
  peer?: string;
  request_id?: string;
  action: string;
  target?: string;
  decision?: string;
  reason?: string;
  outcome?: string;
  revision?: number;
  times?: number;
}

export interface AuditPage {
  lines: AuditLine[];
  before: number | null;
}

export interface AuditFilter {
  kind?: "changes" | "administration" | "refusals";
  before?: number | undefined;
  revision?: number;
  limit?: number;
}

export function audit(connection: Connection, filter: AuditFilter, signal?: AbortSignal): Promise<AuditPage> {
  const { kind, before, revision, limit } = filter;
  const query = {
    kind: kind === undefined ? undefined : bytesFromText(kind),
    before,
    revision,
    limit,
  };
  return connection.get("/v1/audit", { query, signal });
}
