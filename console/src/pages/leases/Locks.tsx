import { useState } from "preact/hooks";

import { locks, type Candidate, type Lock } from "../../api/locks";
import { REFRESH_MS, useLoad, useSession } from "../../app/hooks";
import { may } from "../../app/session";
import { bytesFromText, concat, readable, type Bytes } from "../../model/bytes";
import { leaseName } from "../../model/locks";
import { EVERYTHING, keysWithPrefix } from "../../model/ranges";
import { duration, number } from "../../model/words";
import { Empty, ErrorNotice, Loading } from "../../parts/notices";
import { Badge, KeyName } from "../../parts/small";
import { usePages } from "../../parts/usePages";
import { Revoke } from "./Revoke";

const SLASH = bytesFromText("/");

export function Locks() {
  const session = useSession();
  const [revoked, setRevoked] = useState<string | null>(null);
  const { after, buttons } = usePages<Bytes>("locks");
  const { value, error, reload } = useLoad(
    (connection, signal) => locks(connection, after, signal),
    [after],
    REFRESH_MS,
  );
  const isEmpty = after === undefined && value?.locks.length === 0 && value.next === null;
  const readsAll = may(session, "read", EVERYTHING);
  return (
    <section>
      <h2>Locks and elections</h2>
      {!readsAll && <p class="faint">Only those that you may read are listed.</p>}
      <ErrorNotice error={error} />
      {value === null && error === null && <Loading what="the locks" />}
      {isEmpty && readsAll && (
        <Empty title="There are no locks or elections">
          <p>
            <code>chainfire lock NAME -- COMMAND</code> runs a command while no other machine does.
          </p>
        </Empty>
      )}
      <div class="locks">
        {value?.locks.map((lock) => (
          <Queue key={lock.name} lock={lock} onRevoke={setRevoked} />
        ))}
      </div>
      {buttons(value?.next ?? null)}
      {revoked !== null && <Revoke id={revoked} onDone={reload} onClose={() => setRevoked(null)} />}
    </section>
  );
}

function Queue({ lock, onRevoke }: { lock: Lock; onRevoke: (lease: string) => void }) {
  const session = useSession();
  const { name, blockedBy, candidates } = lock;
  const holder = blockedBy === null ? candidates[0] : undefined;
  const waiting = candidates.filter((candidate) => candidate !== holder);
  const unlisted = lock.count - candidates.length;
  return (
    <article class="panel lock">
      <h3>
        <KeyName name={name} />
      </h3>
      {holder !== undefined && <Holder holder={holder} />}
      {blockedBy !== null && (
        <p>
          <Badge tone="warn">blocked</Badge> by the older key <KeyName name={blockedBy} />
        </p>
      )}
      {waiting.length > 0 && (
        <ol class="waiting" aria-label="Waiters">
          {waiting.map((waiter) => (
            <li key={waiter.lease}>
              <span class="mono">{nameOf(waiter)}</span>{" "}
              <span class="faint small">waiting since revision {number(waiter.revision)}</span>
            </li>
          ))}
        </ol>
      )}
      {unlisted > 0 && <p class="faint small">and {number(unlisted)} more</p>}
      {holder !== undefined && may(session, "write", keysWithPrefix(concat(name, SLASH))) && (
        <button
          type="button"
          aria-label={`Force release: ${readable(name)}`}
          onClick={() => onRevoke(holder.lease)}
        >
          Force release
        </button>
      )}
    </article>
  );
}

function Holder({ holder }: { holder: Candidate }) {
  const isLock = holder.value === "";
  return (
    <>
      <p>
        <Badge tone="accent">{isLock ? "held" : "leader"}</Badge> {isLock && "by lease "}
        <strong class="mono">{nameOf(holder)}</strong>
      </p>
      <p class="faint small">
        since revision {number(holder.revision)}; expires in {duration(holder.ttlSeconds)}, unless renewed
      </p>
    </>
  );
}

function nameOf({ lease, value, isValueCut }: Candidate): string {
  if (value === "") return leaseName(lease);
  return isValueCut ? `${readable(value)}…` : readable(value);
}
