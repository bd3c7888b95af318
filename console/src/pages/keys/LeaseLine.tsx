import { timeToLive } from "../../api/leases";
import { useLoad, useSession } from "../../app/hooks";
import { leaseName } from "../../model/locks";
import { duration } from "../../model/words";

const REFRESH_MS = 5_000;

/** How long a key with a lease still lives. */
export function LeaseLine({ id }: { id: string }) {
  const { who } = useSession();
  // A key for one prefix may not ask; each refusal would be a line in the audit log.
  const mayAsk = who?.onlyReads == null;
  const { value } = useLoad(
    async (connection, signal) => (mayAsk ? { left: await timeToLive(connection, id, signal) } : null),
    [id],
    REFRESH_MS,
  );
  if (value === null) return <span>has lease {leaseName(id)}</span>;
  if (value.left === null) return <span>its lease has expired</span>;
  return (
    <span title={`lease ${leaseName(id)}`}>
      expires in {duration(value.left.ttlSeconds)}, unless its lease is renewed
    </span>
  );
}
