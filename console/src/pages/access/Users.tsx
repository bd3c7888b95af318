import { useState } from "preact/hooks";

import { changeAccess, type AccessKey, type Role, type User } from "../../api/access";
import { useAction, useSession } from "../../app/hooks";
import { Confirm } from "../../parts/Dialog";
import { Check } from "../../parts/fields";
import { Badge } from "../../parts/small";
import type { AccessTables } from "./AccessPage";
import { AddDialog, WishDialog, type Wish } from "./AccessDialog";
import { NewKeyDialog } from "./NewKeyDialog";

type Open = { kind: "add" } | { kind: "wish"; wish: Wish } | { kind: "roles" | "key"; user: User };

export function Users({ users, roles, keys, onChanged }: AccessTables) {
  const [open, setOpen] = useState<Open | null>(null);
  const close = () => setOpen(null);
  const shared = { onChanged, onClose: close };
  return (
    <section>
      <div class="section-head">
        <h2 class="hidden">Users</h2>
        <button type="button" class="primary" onClick={() => setOpen({ kind: "add" })}>
          New user
        </button>
      </div>
      <div class="table-box">
        <table class="cards">
          <thead>
            <tr>
              <th scope="col">Name</th>
              <th scope="col">Roles</th>
              <th scope="col">Access keys</th>
              <th scope="col">
                <span class="hidden">Actions</span>
              </th>
            </tr>
          </thead>
          <tbody>
            {users.map((user) => (
              <UserRow
                key={user.name}
                user={user}
                keys={keys.filter((key) => key.user === user.name)}
                onOpen={setOpen}
              />
            ))}
          </tbody>
        </table>
      </div>
      {open?.kind === "add" && <AddDialog kind="user" {...shared} />}
      {open?.kind === "wish" && <WishDialog wish={open.wish} {...shared} />}
      {open?.kind === "roles" && <RolesOf user={open.user} roles={roles} {...shared} />}
      {open?.kind === "key" && <NewKeyDialog user={open.user.name} {...shared} />}
    </section>
  );
}

interface UserRowProps {
  user: User;
  keys: AccessKey[];
  onOpen: (dialog: Open) => void;
}

function UserRow({ user, keys, onOpen }: UserRowProps) {
  return (
    <tr>
      <th scope="row">
        {user.name} {!user.active && <Badge tone="warn">disabled</Badge>}
      </th>
      <td data-label="Roles">{user.roles.join(", ") || <span class="faint">none</span>}</td>
      <td data-label="Access keys">{keys.length}</td>
      <td class="right actions">
        <button
          type="button"
          class="quiet"
          aria-label={`Roles of ${user.name}`}
          onClick={() => onOpen({ kind: "roles", user })}
        >
          Roles
        </button>
        <button
          type="button"
          class="quiet"
          aria-label={`New access key for ${user.name}`}
          onClick={() => onOpen({ kind: "key", user })}
        >
          New access key
        </button>
        <button
          type="button"
          class="quiet"
          aria-label={`${user.active ? "Disable" : "Enable"} ${user.name}`}
          onClick={() => onOpen({ kind: "wish", wish: activityWish(user, keys) })}
        >
          {user.active ? "Disable" : "Enable"}
        </button>
        <button
          type="button"
          class="quiet"
          aria-label={`Remove ${user.name}`}
          onClick={() => onOpen({ kind: "wish", wish: removalWish(user) })}
        >
          Remove
        </button>
      </td>
    </tr>
  );
}

function activityWish({ name, active }: User, keys: AccessKey[]): Wish {
  if (!active) {
    return {
      title: `Enable ${name}`,
      verb: "Enable",
      what: "Their access keys work again.",
      change: { change: "enable-user", user: name },
    };
  }
  const what = "Their access keys stop working, and their connections are closed immediately.";
  return {
    title: `Disable ${name}`,
    verb: "Disable",
    what,
    isDangerous: true,
    change: { change: "disable-user", user: name },
    // Read-only mode freezes the users, but not their access keys.
    otherwise: {
      verb: "Disable only their access keys; a password or certificate still works",
      changes: keys.map(({ id }) => ({ change: "disable-key", id })),
    },
  };
}

function removalWish({ name }: User): Wish {
  const what =
    "The user and their access keys are removed permanently, and their connections are closed immediately.";
  return {
    title: `Remove ${name}`,
    verb: "Remove",
    what,
    isDangerous: true,
    change: { change: "remove-user", user: name },
  };
}

interface RolesOfProps {
  user: User;
  roles: Role[];
  onChanged: () => void;
  onClose: () => void;
}

function RolesOf({ user, roles, onChanged, onClose }: RolesOfProps) {
  const { connection } = useSession();
  const [chosen, setChosen] = useState(new Set(user.roles));
  const action = useAction();
  const names = [...new Set(["root", ...roles.map(({ name }) => name)])];
  const toggle = (name: string, isChosen: boolean) => {
    const next = new Set(chosen);
    if (isChosen) next.add(name);
    else next.delete(name);
    setChosen(next);
  };
  const save = async () => {
    for (const role of names) {
      const had = user.roles.includes(role);
      if (had === chosen.has(role)) continue;
      await changeAccess(connection, { change: had ? "revoke-role" : "grant-role", user: user.name, role });
    }
    onChanged();
  };
  return (
    <Confirm title={`Roles of ${user.name}`} verb="Save" action={action} onConfirm={save} onClose={onClose}>
      {names.map((name) => (
        <Check
          key={name}
          label={name === "root" ? "root: all permissions" : name}
          isChecked={chosen.has(name)}
          onChange={(isChosen) => toggle(name, isChosen)}
        />
      ))}
    </Confirm>
  );
}
