import { useState } from "preact/hooks";

import { leases as readLeases, type Lease } from "../../api/leases";
import { REFRESH_MS, useLoad, useSession } from "../../app/hooks";
import { linkTo } from "../../app/route";
import { may } from "../../app/session";
import { leaseName } from "../../model/locks";
import { EVERYTHING, oneKey } from "../../model/ranges";
import { duration } from "../../model/words";
import { Empty, ErrorNotice, Loading } from "../../parts/notices";
import { KeyName } from "../../parts/small";
import { usePages } from "../../parts/usePages";
import { Revoke } from "./Revoke";

const KEYS_SHOWN = 3;

export function LeaseTable() {
  const [revoked, setRevoked] = useState<string | null>(null);
  const { after, buttons } = usePages<string>("leases");
  const { value, error, reload } = useLoad(
    (connection, signal) => readLeases(connection, after, signal),
    [after],
    REFRESH_MS,
  );
  const leases = value?.leases ?? [];
  return (
    <section>
      <h2>All leases</h2>
      <ErrorNotice error={error} onRetry={reload} />
      {value === null && error === null && <Loading what="the leases" />}
      {value?.more === false && leases.length === 0 && after === undefined && (
        <Empty title="There are no leases">
          <p>
            <code>chainfire lease grant 60s</code> creates one; locks and elections create their own.
          </p>
        </Empty>
      )}
      {leases.length > 0 && <Rows leases={leases} onRevoke={setRevoked} />}
      {buttons(value?.more ? (leases.at(-1)?.id ?? null) : null)}
      {revoked !== null && <Revoke id={revoked} onDone={reload} onClose={() => setRevoked(null)} />}
    </section>
  );
}

function Rows({ leases, onRevoke }: { leases: Lease[]; onRevoke: (id: string) => void }) {
  const session = useSession();
  return (
    <div class="table-box">
      <table class="cards">
        <thead>
          <tr>
            <th scope="col">Lease</th>
            <th scope="col">Expires in</th>
            <th scope="col">Keys</th>
            <th scope="col">
              <span class="hidden">Actions</span>
            </th>
          </tr>
        </thead>
        <tbody>
          {leases.map((lease) => (
            <tr key={lease.id}>
              <th scope="row" class="mono">
                {leaseName(lease.id)}
              </th>
              <td data-label="Expires in">
                {duration(lease.ttlSeconds)}{" "}
                <span class="faint small">of {duration(lease.grantedSeconds)}</span>
              </td>
              <td data-label="Keys">
                <KeyLinks lease={lease} />
              </td>
              <td class="right">
                {lease.keys.every((key) => may(session, "write", oneKey(key))) && (
                  <button
                    type="button"
                    class="quiet"
                    aria-label={`Revoke lease ${leaseName(lease.id)}`}
                    onClick={() => onRevoke(lease.id)}
                  >
                    Revoke
                  </button>
                )}
              </td>
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

function KeyLinks({ lease: { keys, hasMoreKeys } }: { lease: Lease }) {
  const readsAll = may(useSession(), "read", EVERYTHING);
  if (keys.length === 0) return <span class="faint">{readsAll ? "none" : "none that you may read"}</span>;
  return (
    <span class="names">
      {keys.slice(0, KEYS_SHOWN).map((key) => (
        <a key={key} href={linkTo("keys", { key })}>
          <KeyName name={key} />
        </a>
      ))}
      {(keys.length > KEYS_SHOWN || hasMoreKeys) && <span class="faint">and more</span>}
    </span>
  );
}
