import { archives, type ArchivePoint, type ArchiveRange, type ArchiveStatus } from "../../api/archive";
import type { ClusterNode } from "../../api/cluster";
import { REFRESH_MS, useLoad } from "../../app/hooks";
import { preferences } from "../../app/preferences";
import { progressOf, timelineOf, type Segment } from "../../model/archive";
import { clusterTimeMs } from "../../model/progress";
import { count, duration, moment } from "../../model/words";
import { ErrorNotice } from "../../parts/notices";
import { Badge } from "../../parts/small";

/** Keeps a few seconds visible on an axis of a week. */
const SEGMENT_PERCENT_MIN = 0.3;

export function Archive({ nodes }: { nodes: ClusterNode[] }) {
  const { value, error } = useLoad(archives, [], REFRESH_MS);
  if (value === null && error === null) return null;
  if (value?.length === 0) return <p class="faint small">Continuous backup is off on this node.</p>;
  const status = value?.[0];
  return (
    <section aria-label="Archive">
      <h2>Archive</h2>
      <ErrorNotice error={error} />
      {error === null && status !== undefined && (
        <Status status={status} nowMs={clusterTimeMs(nodes) ?? Date.now()} />
      )}
    </section>
  );
}

function Status({ status, nowMs }: { status: ArchiveStatus; nowMs: number }) {
  const last = status.ranges.at(-1)?.to;
  return (
    <div class="panel archive">
      <p>
        <strong>
          {last === undefined
            ? "Nothing is restorable yet."
            : `Last restorable point: ${duration((nowMs - last.time_ms) / 1_000)} ago, revision ${last.revision}.`}
        </strong>{" "}
        <Badge>{progressOf(status)}</Badge>
      </p>
      <p class="faint small mono">{status.url}</p>
      {status.error !== null && <p class="notice bad">{status.error}</p>}
      {last !== undefined && <Ranges ranges={status.ranges} />}
    </div>
  );
}

function Ranges({ ranges }: { ranges: ArchiveRange[] }) {
  const { zone } = preferences.value;
  const { segments, ticksMs } = timelineOf(ranges);
  const point = ({ time_ms: ms, revision }: ArchivePoint) =>
    `${moment(new Date(ms), zone)} (revision ${revision})`;
  const describe = ({ kind, from, to }: Segment) =>
    `${kind === "gap" ? "Gap" : "Restorable"}: ${point(from)} to ${point(to)}`;
  // Gaps are drawn last, so that their neighbours do not cover a short one.
  const layers = ["restorable", "gap"].flatMap((layer) => segments.filter(({ kind }) => kind === layer));
  return (
    <>
      <svg role="img" aria-label="Timeline of the ranges that are listed below">
        {layers.map((segment, index) => (
          <rect
            key={index}
            class={segment.kind}
            x={`${segment.start}%`}
            width={`${Math.max(segment.end - segment.start, SEGMENT_PERCENT_MIN)}%`}
            height="100%"
          >
            <title>{describe(segment)}</title>
          </rect>
        ))}
      </svg>
      <div class="chart-axis faint" aria-hidden="true">
        {ticksMs.map((ms) => (
          <span key={ms}>{moment(new Date(ms), zone)}</span>
        ))}
      </div>
      <details class="small">
        <summary>
          <span class="legend restorable">{count(ranges.length, "restorable range")}</span>{" "}
          {ranges.length > 1 && <span class="legend gap">{count(ranges.length - 1, "gap")}</span>}
        </summary>
        <ul class="plain">
          {segments.map((segment, index) => (
            <li key={index}>{describe(segment)}</li>
          ))}
        </ul>
      </details>
    </>
  );
}
