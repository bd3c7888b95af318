import { useState } from "preact/hooks";

import type { AccessKey } from "../../api/access";
import { useSession } from "../../app/hooks";
import { rangeInWords } from "../../model/ranges";
import { Badge, Time } from "../../parts/small";
import type { AccessTables } from "./AccessPage";
import { WishDialog, type Wish } from "./AccessDialog";
import { NewKeyDialog } from "./NewKeyDialog";

export function Keys({ keys, onChanged }: AccessTables) {
  const [wish, setWish] = useState<Wish | null>(null);
  const [rotated, setRotated] = useState<string | null>(null);
  return (
    <section>
      <h2 class="hidden">Access keys</h2>
      <div class="table-box">
        <table class="cards">
          <thead>
            <tr>
              <th scope="col">Key</th>
              <th scope="col">User</th>
              <th scope="col">Expires</th>
              <th scope="col">Limits</th>
              <th scope="col">Last used</th>
              <th scope="col">
                <span class="hidden">Actions</span>
              </th>
            </tr>
          </thead>
          <tbody>
            {keys.map((key) => (
              <KeyRow key={key.id} shown={key} onWish={setWish} onRotate={setRotated} />
            ))}
          </tbody>
        </table>
      </div>
      {rotated !== null && (
        <NewKeyDialog user={rotated} onChanged={onChanged} onClose={() => setRotated(null)} />
      )}
      {wish !== null && <WishDialog wish={wish} onChanged={onChanged} onClose={() => setWish(null)} />}
    </section>
  );
}

interface KeyRowProps {
  shown: AccessKey;
  onWish: (wish: Wish) => void;
  /** Makes the next key of a user. */
  onRotate: (user: string) => void;
}

function KeyRow({ shown: key, onWish, onRotate }: KeyRowProps) {
  const { who } = useSession();
  return (
    <tr>
      <th scope="row">
        <span class="mono">{key.id}</span> {key.id === who?.keyId && <Badge tone="accent">yours</Badge>}
        {key.isTemporary && key.onlyReads !== null && <Badge tone="accent">read-only link</Badge>}
        {!key.active && <Badge tone="warn">disabled</Badge>}
      </th>
      <td data-label="User">{key.user}</td>
      <td data-label="Expires">
        <Ends seconds={key.endsSeconds} />
      </td>
      <td data-label="Limits">{limitsOf(key) || <span class="faint">none</span>}</td>
      <td data-label="Last used">{key.lastUsed ?? <span class="faint">never</span>}</td>
      <td class="right actions">
        {!key.isTemporary && (
          <button
            type="button"
            class="quiet"
            aria-label={`Rotate ${key.id}`}
            onClick={() => onRotate(key.user)}
          >
            Rotate
          </button>
        )}
        <button
          type="button"
          class="quiet"
          aria-label={`${key.active ? "Disable" : "Enable"} ${key.id}`}
          onClick={() => onWish(activityWish(key))}
        >
          {key.active ? "Disable" : "Enable"}
        </button>
        <button
          type="button"
          class="quiet"
          aria-label={`Remove ${key.id}`}
          onClick={() => onWish(removalWish(key))}
        >
          Remove
        </button>
      </td>
    </tr>
  );
}

function Ends({ seconds }: { seconds: number }) {
  if (seconds === 0) return <span class="faint">never</span>;
  const at = new Date(seconds * 1_000);
  return (
    <>
      <Time at={at} /> {at.getTime() < Date.now() && <Badge tone="warn">expired</Badge>}
    </>
  );
}

function limitsOf({ networks, onlyReads }: AccessKey): string {
  const reads = onlyReads === null ? [] : [`read-only access to ${rangeInWords(onlyReads)}`];
  return [...reads, ...networks.map((network) => `from ${network}`)].join(", ");
}

function activityWish({ id, user, active }: AccessKey): Wish {
  if (!active) {
    return {
      title: "Enable this access key",
      verb: "Enable",
      what: `${user} can use ${id} again.`,
      change: { change: "enable-key", id },
    };
  }
  const what = `${id} of ${user} stops working, and its connections are closed immediately. It can be enabled again.`;
  return {
    title: "Disable this access key",
    verb: "Disable",
    what,
    isDangerous: true,
    change: { change: "disable-key", id },
  };
}

function removalWish({ id, user }: AccessKey): Wish {
  const what = `${id} of ${user} is removed permanently.`;
  return {
    title: "Remove this access key",
    verb: "Remove",
    what,
    isDangerous: true,
    change: { change: "remove-key", id },
  };
}
