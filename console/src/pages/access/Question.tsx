import { useState } from "preact/hooks";

import type { Role, User } from "../../api/access";
import { bytesFromText } from "../../model/bytes";
import { keysWithPrefix, oneKey, type Access, type KeyRange } from "../../model/ranges";
import { verdictFor } from "../../model/rights";
import { Choice, TextField } from "../../parts/fields";
import { Badge } from "../../parts/small";
import type { AccessTables } from "./AccessPage";

const ACCESSES: readonly (readonly [Access, string])[] = [
  ["read", "Read"],
  ["write", "Write"],
];

/** Answers what each user may do with a key, and which role is why. */
export function Question({ users, roles }: AccessTables) {
  const [name, setName] = useState("");
  const [kind, setKind] = useState<"key" | "prefix">("key");
  const bytes = bytesFromText(name);
  const keys = kind === "key" ? oneKey(bytes) : keysWithPrefix(bytes);
  return (
    <section>
      <h2>Who can read or write a key?</h2>
      <div class="pair">
        <Choice
          label="Scope"
          value={kind}
          options={[
            ["key", "One key"],
            ["prefix", "Every key that starts with"],
          ]}
          onChange={setKind}
        />
        <TextField
          label={kind === "key" ? "Key" : "Prefix"}
          value={name}
          onChange={setName}
          placeholder="config/color"
          isMono
        />
      </div>
      {name === "" && kind === "key" ? (
        <p class="faint">Type a key to see who may read and write it.</p>
      ) : (
        <Verdicts users={users} roles={roles} keys={keys} />
      )}
    </section>
  );
}

interface VerdictsProps {
  users: User[];
  roles: Role[];
  keys: KeyRange;
}

function Verdicts({ users, roles, keys }: VerdictsProps) {
  return (
    <div class="table-box">
      <table class="cards">
        <thead>
          <tr>
            <th scope="col">User</th>
            {ACCESSES.map(([access, title]) => (
              <th key={access} scope="col">
                {title}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {users.map((user) => (
            <tr key={user.name}>
              <th scope="row">{user.name}</th>
              {ACCESSES.map(([access, title]) => {
                const verdict = verdictFor(user, roles, access, keys);
                return (
                  <td key={access} data-label={title}>
                    <Badge tone={verdict.isAllowed ? "good" : "plain"}>
                      {verdict.isAllowed ? "yes" : "no"}
                    </Badge>{" "}
                    <span class="faint small">{verdict.reason}</span>
                  </td>
                );
              })}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}
