import { useState } from "preact/hooks";

import { nodes as readNodes, type ClusterNode } from "../../api/cluster";
import { findings as readFindings } from "../../api/findings";
import { REFRESH_MS, useLoad, useSession } from "../../app/hooks";
import { number } from "../../model/words";
import { ErrorNotice, Loading } from "../../parts/notices";
import { Activity } from "./Activity";
import { Archive } from "./Archive";
import { Health } from "./Health";
import { NodeTable } from "./NodeTable";

export function OverviewPage() {
  const { cluster } = useSession();
  const { value: nodes, error } = useLoad(
    (connection, signal) => readNodes(connection, signal),
    [],
    REFRESH_MS,
  );
  const findings = useLoad(readFindings, [], REFRESH_MS);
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
          {error === null && <ErrorNotice error={findings.error} />}
          {findings.error === null && findings.value !== null && <Health findings={findings.value} />}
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
