import type { ClusterNode } from "../../api/cluster";
import { Menu } from "../../parts/Menu";
import { Badge } from "../../parts/small";
import { RoleBadge } from "../overview/NodeTable";
import type { Wish } from "./ChangeDialog";

interface MemberTableProps {
  nodes: ClusterNode[];
  canChange: boolean;
  onWish: (wish: Wish) => void;
}

export function MemberTable({ nodes, canChange, onWish }: MemberTableProps) {
  const members = nodes.filter(({ role }) => role !== "joining");
  return (
    <section>
      <h2>Members</h2>
      <div class="table-box">
        <table class="cards">
          <thead>
            <tr>
              <th scope="col">Name</th>
              <th scope="col">ID</th>
              <th scope="col">Role</th>
              <th scope="col">State</th>
              <th scope="col">Client address</th>
              <th scope="col">Peer address</th>
              {canChange && (
                <th scope="col">
                  <span class="hidden">Actions</span>
                </th>
              )}
            </tr>
          </thead>
          <tbody>
            {members.map((node) => (
              <tr key={node.id}>
                <th scope="row">{node.name}</th>
                <td data-label="ID">{node.id}</td>
                <td data-label="Role">{node.role === "voter" ? "voter" : <Badge>learner</Badge>}</td>
                <td data-label="State">
                  <RoleBadge node={node} />
                </td>
                <td data-label="Client address" class="mono">
                  {node.client_addr}
                </td>
                <td data-label="Peer address" class="mono">
                  {node.peer_addr}
                </td>
                {canChange && (
                  <td class="right">
                    <Actions node={node} isOnly={members.length === 1} onWish={onWish} />
                  </td>
                )}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
    </section>
  );
}

interface ActionsProps {
  node: ClusterNode;
  isOnly: boolean;
  onWish: (wish: Wish) => void;
}

function Actions({ node, isOnly, onWish }: ActionsProps) {
  const isVoter = node.role === "voter";
  if (isOnly) return null;
  return (
    <Menu label={`Change ${node.name}`}>
      {isVoter && node.status !== null && node.status.role !== "leader" && (
        <button type="button" onClick={() => onWish({ kind: "lead", node })}>
          Make it the leader
        </button>
      )}
      {isVoter ? (
        <button type="button" onClick={() => onWish({ kind: "demote", node })}>
          Demote
        </button>
      ) : (
        <button type="button" onClick={() => onWish({ kind: "promote", node })}>
          Promote
        </button>
      )}
      {isVoter && (
        <button type="button" onClick={() => onWish({ kind: "replace", node })}>
          Replace it…
        </button>
      )}
      <button type="button" onClick={() => onWish({ kind: "remove", node })}>
        Remove it…
      </button>
    </Menu>
  );
}
