import { keysOfLease, revokeLease } from "../../api/leases";
import { useAction, useLoad, useSession } from "../../app/hooks";
import { may } from "../../app/session";
import type { Bytes } from "../../model/bytes";
import { leaseName } from "../../model/locks";
import { EVERYTHING } from "../../model/ranges";
import { count, number } from "../../model/words";
import { Confirm } from "../../parts/Dialog";
import { ErrorNotice, Loading } from "../../parts/notices";
import { KeyName } from "../../parts/small";

interface RevokeProps {
  id: string;
  onDone: () => void;
  onClose: () => void;
}

const KEYS_SHOWN = 10;

/** Revokes a lease, unless it has gained a key since the dialog listed them. */
export function Revoke({ id, onDone, onClose }: RevokeProps) {
  const session = useSession();
  const action = useAction();
  const { value, error, reload } = useLoad(
    async (connection, signal) => ({ keys: await keysOfLease(connection, id, signal) }),
    [id],
  );
  const revoke = async () => {
    // A revocation cannot be conditional, so the keys are read once more just before it.
    const shown = new Set(value?.keys);
    if ((await keysOfLease(session.connection, id))?.some((key) => !shown.has(key))) {
      reload();
      throw new Error("this lease has gained keys, so it was not revoked; check the list again");
    }
    await revokeLease(session.connection, id);
    onDone();
  };
  return (
    <Confirm
      title="Revoke this lease"
      verb="Revoke lease"
      isDangerous
      isReady={value?.keys != null}
      action={action}
      onConfirm={revoke}
      onClose={onClose}
    >
      <ErrorNotice error={error} onRetry={reload} />
      {value === null && error === null && <Loading what="its keys" />}
      {value?.keys === null && <p>This lease has ended already.</p>}
      {value?.keys != null && <Effect id={id} keys={value.keys} />}
      {!may(session, "read", EVERYTHING) && <p class="hint">Keys that you may not read are not listed.</p>}
    </Confirm>
  );
}

function Effect({ id, keys }: { id: string; keys: Bytes[] }) {
  return (
    <>
      <p>
        Lease <span class="mono">{leaseName(id)}</span> is revoked immediately.{" "}
        {keys.length > 0 && `This deletes ${count(keys.length, "key")}, and releases any lock held with it:`}
      </p>
      <ul class="plain">
        {keys.slice(0, KEYS_SHOWN).map((key) => (
          <li key={key}>
            <KeyName name={key} />
          </li>
        ))}
        {keys.length > KEYS_SHOWN && <li class="faint">and {number(keys.length - KEYS_SHOWN)} more</li>}
      </ul>
    </>
  );
}
