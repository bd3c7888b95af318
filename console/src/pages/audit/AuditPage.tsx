import { useState } from "preact/hooks";

import type { Connection } from "../../api/connection";
import { audit, type AuditLine } from "../../api/audit";
import { useLoad } from "../../app/hooks";
import { linkTo } from "../../app/route";
import { nameInWords, hasText, isOfStore } from "../../model/auditing";
import { count, number } from "../../model/words";
import { Segments } from "../../parts/fields";
import { Empty, ErrorNotice, Loading } from "../../parts/notices";
import { Badge, Time } from "../../parts/small";

const LINES = 100;
const PAGES_MAX = 20;
const REFRESH_MS = 5_000;

const KINDS = [
  ["changes", "Changes"],
  ["administration", "Administration"],
  ["refusals", "Refusals"],
] as const;

type Kind = (typeof KINDS)[number][0];

const NOTHING: Record<Kind, string> = {
  changes: "Nothing was changed yet",
  administration: "No user, role, access key or member was changed yet",
  refusals: "Nothing was refused",
};

function foundInWords(found: number, read: number): string {
  return found === read ? count(read, "line") : `${number(found)} of ${count(read, "line")}`;
}

export function AuditPage() {
  const [kind, setKind] = useState<Kind>("changes");
  const [pages, setPages] = useState(1);
  const [text, setText] = useState("");
  const { value, error } = useLoad(
    (connection, signal) => readPages(connection, kind, pages, signal),
    [kind, pages],
    // Only its end is followed; who reads further back is not disturbed.
    pages === 1 ? REFRESH_MS : 0,
  );
  const choose = (chosen: Kind) => {
    setKind(chosen);
    setPages(1);
  };
  const found = value?.lines.filter((line) => hasText(line, text)) ?? [];
  return (
    <>
      <header class="page-head">
        <h1>Audit</h1>
        <p class="faint">
          The changes that this node received, and the requests that it refused. Each node has its own audit
          log.
        </p>
      </header>
      <div class="toolbar-row">
        <Segments label="Show" value={kind} options={KINDS} onChange={choose} />
        <input
          type="search"
          value={text}
          placeholder="User, key, action…"
          aria-label="Show only lines with this text"
          onInput={(event) => setText(event.currentTarget.value)}
        />
        <span class="faint" role="status">
          {value !== null && foundInWords(found.length, value.lines.length)}
        </span>
      </div>
      <ErrorNotice error={error} />
      {value === null && error === null && <Loading what="the audit log" />}
      {value !== null && found.length === 0 && (
        <Empty title={text === "" ? NOTHING[kind] : "No loaded line contains this text"} />
      )}
      {found.length > 0 && <Lines lines={found} />}
      {value?.before != null && pages < PAGES_MAX && (
        <button type="button" onClick={() => setPages(pages + 1)}>
          Load older lines
        </button>
      )}
    </>
  );
}

async function readPages(connection: Connection, kind: Kind, pages: number, signal: AbortSignal) {
  const lines: AuditLine[] = [];
  let before: number | null = null;
  for (let page = 0; page < pages; page += 1) {
    const found = await audit(connection, { kind, limit: LINES, before: before ?? undefined }, signal);
    lines.push(...found.lines);
    before = found.before;
    if (before === null) break;
  }
  return { lines, before };
}

function Lines({ lines }: { lines: AuditLine[] }) {
  return (
    <div class="table-box">
      <table class="cards audit-lines">
        <thead>
          <tr>
            <th scope="col">Time</th>
            <th scope="col">User</th>
            <th scope="col">Action</th>
            <th scope="col">Target</th>
            <th scope="col">Outcome</th>
            <th scope="col" class="right">
              Revision
            </th>
            <th scope="col">From</th>
          </tr>
        </thead>
        <tbody>
          {lines.map((line, index) => (
            <tr key={`${line.time} ${line.request_id} ${index}`}>
              <td data-label="Time">
                <Time at={new Date(line.time)} />
              </td>
              <td data-label="User" title={line.key_id}>
                {line.user || <span class="faint">unknown</span>}
              </td>
              <td data-label="Action">{nameInWords(line.action)}</td>
              <td data-label="Target" class="mono target">
                {line.target}
              </td>
              <td data-label="Outcome">
                <Outcome line={line} />
              </td>
              <td data-label="Revision" class="right">
                {line.revision && isOfStore(line) ? (
                  <a href={linkTo("keys", { at: line.revision })}>{number(line.revision)}</a>
                ) : (
                  line.revision || ""
                )}
              </td>
              <td data-label="From" class="mono faint">
                {line.peer}
              </td>
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

function Outcome({ line: { decision, reason, outcome, times } }: { line: AuditLine }) {
  const often = times === undefined || times < 2 ? "" : ` ${number(times)} times`;
  if (decision === "refused") {
    return (
      <Badge tone="bad">
        {nameInWords(reason || "refused")}
        {often}
      </Badge>
    );
  }
  return outcome === "ok" ? (
    <span class="faint">done</span>
  ) : (
    <Badge tone="warn">{nameInWords(outcome ?? "unknown")}</Badge>
  );
}
