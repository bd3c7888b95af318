import { useState } from "preact/hooks";

import { nodes as readNodes, type ClusterNode } from "../../api/cluster";
import { useLoad, useSession } from "../../app/hooks";
import { alarmsOf } from "../../model/alarms";
import { quorumInWords, quorumNow, reachableInWords } from "../../model/quorum";
import { number } from "../../model/words";
import { ErrorNotice, Loading } from "../../parts/notices";
import { Activity } from "./Activity";
import { Archive } from "./Archive";
import { NodeTable } from "./NodeTable";

const REFRESH_MS = 3_000;

export function OverviewPage() {
  const { cluster } = useSession();
  const { value: nodes, error } = useLoad(
    (connection, signal) => readNodes(connection, signal),
    [],
    REFRESH_MS,
  );
  const [chosen, setChosen] = useState<number | null>(null);
  return (
    <>
      <header class="page-head">
        <h1>{cluster.cluster_name || "This cluster"}</h1>
        {nodes !== null && <Facts nodes={nodes} />}
      </header>
      <ErrorNotice error={error} />
      {nodes === null && error === null && <Loading what="the state of the nodes" />}
      {nodes !== null && (
        <>
          <QuorumLine nodes={nodes} />
          <Alarms nodes={nodes} />
          <NodeTable nodes={nodes} />
          <Archive nodes={nodes} />
          <Activity nodes={nodes} chosen={chosen} onChoose={setChosen} />
        </>
      )}
    </>
  );
}

interface NodesProps {
  nodes: ClusterNode[];
}

function Facts({ nodes }: NodesProps) {
  const revision = Math.max(0, ...nodes.map(({ status }) => status?.revision ?? 0));
  const versions = [
    ...new Set(nodes.flatMap(({ status }) => (status === null ? [] : [status.version]))),
  ].sort();
  const isDeleting = nodes.some(({ status }) => status !== null && status.deletes.length > 0);
  return (
    <p class="faint">
      Revision {number(revision)} ·{" "}
      {versions.length > 1 ? `versions ${versions.join(", ")}` : `version ${versions[0] ?? "?"}`}
      {isDeleting && " · a large delete is in progress"}
    </p>
  );
}

/** One mark for each voter, and how many may fail. */
function QuorumLine({ nodes }: NodesProps) {
  const quorum = quorumNow(nodes);
  const tone = quorum.spare < 0 ? "bad" : quorum.spare === 0 && quorum.voters > 1 ? "warn" : "good";
  return (
    <section class={`quorum ${tone}`} aria-label="Quorum">
      <span class="quorum-marks" aria-hidden="true">
        {nodes
          .filter(({ role }) => role === "voter")
          .map(({ id, status }) => (
            <span key={id} class={status === null ? "mark gone" : "mark"} />
          ))}
      </span>
      <strong>
        {alarmsOf(nodes).length === 0 && "Healthy. "}
        {quorumInWords(quorum)}
      </strong>
      {quorum.voters > 1 && quorum.spare >= 0 && <span class="faint">{reachableInWords(quorum)}</span>}
    </section>
  );
}

function Alarms({ nodes }: NodesProps) {
  const alarms = alarmsOf(nodes);
  if (alarms.length === 0) return null;
  return (
    <section aria-label="Alarms" class="alarms">
      {alarms.map(({ level, title, advice }) => (
        <div key={title} class={`notice ${level}`}>
          <p>
            <strong>{title}.</strong> {advice}
          </p>
        </div>
      ))}
    </section>
  );
}
