import { Time } from "../parts/small";
import { REFRESH_MS, staleTimes, useLoad } from "./hooks";
import { readCluster, refreshWho } from "./session";

/** Says on every page when what it shows is no longer current. */
export function Staleness() {
  // This needs no quorum and no permission, so it fails only if the node is gone.
  const contact = useLoad(readCluster, [], REFRESH_MS);
  useLoad(refreshWho, [], REFRESH_MS);
  const times = staleTimes.value.map((at) => at.getTime());
  if (times.length === 0) return null;
  const oldest = <Time at={new Date(Math.min(...times))} />;
  if (contact.staleSince === null) {
    return (
      <p class="stale" role="status">
        Parts of this page cannot be refreshed, and show the state of {oldest}.
      </p>
    );
  }
  return (
    <p class="stale silent" role="alert">
      <strong>This member does not respond.</strong> The page shows the state of {oldest}, and may be wrong by
      now. Open the console of another member.
    </p>
  );
}
