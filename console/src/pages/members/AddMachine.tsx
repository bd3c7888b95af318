import type { ClusterNode } from "../../api/cluster";
import { useSession } from "../../app/hooks";
import { Command } from "../../parts/small";
import type { Wish } from "./ChangeDialog";

interface AddMachineProps {
  nodes: ClusterNode[];
  onWish: (wish: Wish) => void;
}

/** What to run on a new machine. It is the machine that joins: nothing here can start it. */
export function AddMachine({ nodes, onWish }: AddMachineProps) {
  const { deployment } = useSession().cluster;
  if (deployment === "etcd") return <AddAsInEtcd />;
  const hasTls = deployment === "serve-tls";
  const members = nodes
    .filter(({ role, status }) => role !== "joining" && status !== null)
    .map(({ client_addr: address }) => address);
  const command = (options: string) =>
    [
      "chainfire serve --name NAME --data-dir DIRECTORY \\",
      `  --cluster-key cluster-key.toml ${hasTls ? "--config node.toml " : ""}\\`,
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
        {hasTls && (
          <li>
            This cluster uses TLS. Issue a certificate for the new host from the members' CA. Write a{" "}
            <code>node.toml</code> with the same <code>[tls]</code> sections as on a member, and the paths of
            the new certificate and its private key.
          </li>
        )}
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

function AddAsInEtcd() {
  return (
    <section>
      <h2>Add a machine</h2>
      <p>
        Add it as you would to etcd: run <code>etcdctl member add</code>, then start{" "}
        <code>chainfire etcd</code> there with <code>--initial-cluster-state=existing</code>. Under kubeadm,{" "}
        <code>kubeadm join --control-plane</code> does both.
      </p>
    </section>
  );
}
