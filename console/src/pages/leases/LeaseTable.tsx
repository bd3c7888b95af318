import type { Lease } from "../../api/leases";
import { useSession } from "../../app/hooks";
import { linkTo } from "../../app/route";
import { may } from "../../app/session";
import { leaseName } from "../../model/locks";
import { oneKey } from "../../model/ranges";
import { duration } from "../../model/words";
import { Empty } from "../../parts/notices";
import { KeyName } from "../../parts/small";

interface LeaseTableProps {
  leases: Lease[];
  onRevoke: (lease: Lease) => void;
}

const KEYS_SHOWN = 3;

export function LeaseTable({ leases, onRevoke }: LeaseTableProps) {
  const session = useSession();
  return (
    <section>
      <h2>All leases</h2>
      {leases.length === 0 ? (
        <Empty title="There are no leases">
          <p>
            <code>chainfire lease grant 60s</code> creates one; locks and elections create their own.
          </p>
        </Empty>
      ) : (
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
                        onClick={() => onRevoke(lease)}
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
      )}
    </section>
  );
}

function KeyLinks({ lease: { keys, hasMoreKeys } }: { lease: Lease }) {
  if (keys.length === 0) return <span class="faint">none</span>;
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
