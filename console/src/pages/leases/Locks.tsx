import { OPERATIONS_MAX, getRanges } from "../../api/keys";
import type { Lease } from "../../api/leases";
import { useLoad, useSession } from "../../app/hooks";
import { may } from "../../app/session";
import { bytesFromText, concat, readable, type Bytes } from "../../model/bytes";
import { leaseName, lockNames, queueOf, type Candidate } from "../../model/locks";
import { keysWithPrefix } from "../../model/ranges";
import { duration, number } from "../../model/words";
import { Empty, ErrorNotice } from "../../parts/notices";
import { KeyName } from "../../parts/small";

interface LocksProps {
  leases: Lease[];
  onRevoke: (lease: Lease) => void;
}

/** Most that are shown of those who wait for one lock. */
const QUEUE_MAX = 100;

interface Queue {
  name: Bytes;
  candidates: Candidate[];
}

const SLASH = bytesFromText("/");

export function Locks({ leases, onRevoke }: LocksProps) {
  const session = useSession();
  const names = lockNames(leases)
    .filter((name) => may(session, "read", keysWithPrefix(concat(name, SLASH))))
    .slice(0, OPERATIONS_MAX);
  const { value: queues, error } = useLoad(
    async (connection, signal): Promise<Queue[]> => {
      if (names.length === 0) return [];
      const ranges = names.map((name) => keysWithPrefix(concat(name, SLASH)));
      const found = await getRanges(connection, ranges, QUEUE_MAX, signal);
      return names.map((name, index) => ({ name, candidates: queueOf(found[index] ?? []) }));
    },
    // Who holds and who waits changes with the leases; those are read again and again.
    [leases],
  );
  const held = queues?.filter(({ candidates }) => candidates.length > 0) ?? [];
  return (
    <section>
      <h2>Locks and elections</h2>
      <ErrorNotice error={error} />
      {held.length === 0 && error === null && (
        <Empty title="There are no locks or elections">
          <p>
            <code>chainfire lock NAME -- COMMAND</code> runs a command while no other machine does.
          </p>
        </Empty>
      )}
      <div class="locks">
        {held.map((queue) => (
          <Lock key={queue.name} queue={queue} leases={leases} onRevoke={onRevoke} />
        ))}
      </div>
    </section>
  );
}

function Lock({ queue, leases, onRevoke }: LocksProps & { queue: Queue }) {
  const session = useSession();
  const [holder, ...waiting] = queue.candidates;
  if (holder === undefined) return null;
  const lease = leases.find(({ id }) => id === holder.lease);
  return (
    <article class="panel lock">
      <h3>
        <KeyName name={queue.name} />
      </h3>
      <p>
        <span class="badge accent">{holder.value === "" ? "held" : "leader"}</span>{" "}
        {holder.value === "" ? (
          <>
            by lease <span class="mono">{leaseName(holder.lease)}</span>
          </>
        ) : (
          <strong class="mono">{readable(holder.value)}</strong>
        )}
      </p>
      <p class="faint small">
        since revision {number(holder.revision)}
        {lease !== undefined && `; expires in ${duration(lease.ttlSeconds)}, unless renewed`}
      </p>
      {waiting.length > 0 && (
        <ol class="waiting" aria-label="Waiters">
          {waiting.map(({ key, lease: id, revision, value }) => (
            <li key={key}>
              <span class="mono">{value === "" ? leaseName(id) : readable(value)}</span>{" "}
              <span class="faint small">waiting since revision {number(revision)}</span>
            </li>
          ))}
        </ol>
      )}
      {lease !== undefined && may(session, "write", keysWithPrefix(concat(queue.name, SLASH))) && (
        <button
          type="button"
          aria-label={`Force release: ${readable(queue.name)}`}
          onClick={() => onRevoke(lease)}
        >
          Force release
        </button>
      )}
    </article>
  );
}
