import type { ClusterNode } from "../../api/cluster";
import { Command } from "../../parts/small";
import type { Wish } from "./ChangeDialog";

interface AddMachineProps {
  nodes: ClusterNode[];
  onWish: (wish: Wish) => void;
}

/** What to run on a new machine. It is the machine that joins: nothing here can start it. */
export function AddMachine({ nodes, onWish }: AddMachineProps) {
  const members = nodes
    .filter(({ role, status }) => role !== "joining" && status !== null)
    .map(({ client_addr: address }) => address);
  const command = (options: string) =>
    [
      "chainfire serve --name NAME --data-dir DIRECTORY \\",
      "  --cluster-key cluster-key.toml \\",
      "  --listen-client HOST:4601 --listen-peer HOST:4602 --listen-http HOST:4603 \\",
      `  --join ${members.join(",")}${options}`,
    ].join("\n");
  return (
    <section>
      <h2>Add a machine</h2>
      <ol class="how">
        <li>
          Copy <code>cluster-key.toml</code> from a node to the new machine.
        </li>
        <li>
          Run this there, with its own name, directory and address. It receives a snapshot, catches up on the
          log, and then becomes a voter.
          <Command text={command("")} what="the join command" />
        </li>
        <li>Watch the join here.</li>
      </ol>
      <details>
        <summary>Other ways</summary>
        <p>A node that only reads, or that replaces another one, joins as a learner:</p>
        <Command text={command(" --learner")} what="the join command for a learner" />
        <p>
          If the cluster accepts only announced nodes, announce the new node's peer address first.{" "}
          <button type="button" onClick={() => onWish({ kind: "expect" })}>
            Announce a node…
          </button>
        </p>
      </details>
    </section>
  );
}
