import { useState } from "preact/hooks";

import { leases as readLeases, revokeLease, type Lease } from "../../api/leases";
import { useAction, useLoad, useSession } from "../../app/hooks";
import type { Connection } from "../../api/connection";
import { leaseName } from "../../model/locks";
import { count } from "../../model/words";
import { Confirm } from "../../parts/Dialog";
import { ErrorNotice, Loading } from "../../parts/notices";
import { KeyName } from "../../parts/small";
import { LeaseTable } from "./LeaseTable";
import { Locks } from "./Locks";

const REFRESH_MS = 3_000;
/** Of 100 leases each. */
const PAGES_MAX = 20;

export interface Leases {
  leases: Lease[];
  more: boolean;
}

export function LeasesPage() {
  const [pages, setPages] = useState(1);
  const [revoked, setRevoked] = useState<Lease | null>(null);
  const { value, error, reload } = useLoad(
    (connection, signal) => readPages(connection, pages, signal),
    [pages],
    REFRESH_MS,
  );
  return (
    <>
      <header class="page-head">
        <h1>Leases</h1>
        <p class="faint">Locks, elections and keys that exist only while a client renews their lease.</p>
      </header>
      <ErrorNotice error={error} />
      {value === null && error === null && <Loading what="the leases" />}
      {value !== null && (
        <>
          <Locks leases={value.leases} onRevoke={setRevoked} />
          <LeaseTable leases={value.leases} onRevoke={setRevoked} />
          {value.more && pages < PAGES_MAX && (
            <button type="button" onClick={() => setPages(pages + 1)}>
              More leases
            </button>
          )}
        </>
      )}
      {revoked !== null && <Revoke lease={revoked} onDone={reload} onClose={() => setRevoked(null)} />}
    </>
  );
}

async function readPages(connection: Connection, pages: number, signal: AbortSignal): Promise<Leases> {
  const leases: Lease[] = [];
  let more = true;
  for (let page = 0; page < pages && more; page += 1) {
    const found = await readLeases(connection, leases.at(-1)?.id, signal);
    leases.push(...found.leases);
    more = found.more;
  }
  return { leases, more };
}

interface RevokeProps {
  lease: Lease;
  onDone: () => void;
  onClose: () => void;
}

const KEYS_SHOWN = 10;

function Revoke({ lease, onDone, onClose }: RevokeProps) {
  const { connection } = useSession();
  const action = useAction();
  const revoke = async () => {
    await revokeLease(connection, lease.id);
    onDone();
  };
  const { keys } = lease;
  return (
    <Confirm
      title="Revoke this lease"
      verb="Revoke lease"
      isDangerous
      action={action}
      onConfirm={revoke}
      onClose={onClose}
    >
      <p>
        Lease <span class="mono">{leaseName(lease.id)}</span> is revoked immediately.{" "}
        {keys.length === 0
          ? "It has no keys."
          : `${lease.hasMoreKeys ? "Its keys are" : `Its ${count(keys.length, "key")} ${keys.length === 1 ? "is" : "are"}`} deleted, and any lock held with it is released:`}
      </p>
      <ul class="plain">
        {keys.slice(0, KEYS_SHOWN).map((key) => (
          <li key={key}>
            <KeyName name={key} />
          </li>
        ))}
        {keys.length > KEYS_SHOWN && <li class="faint">and more</li>}
      </ul>
    </Confirm>
  );
}
