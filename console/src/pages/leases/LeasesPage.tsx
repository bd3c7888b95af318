import { LeaseTable } from "./LeaseTable";
import { Locks } from "./Locks";

export function LeasesPage() {
  return (
    <>
      <header class="page-head">
        <h1>Leases</h1>
        <p class="faint">Locks, elections and keys that exist only while a client renews their lease.</p>
      </header>
      <Locks />
      <LeaseTable />
    </>
  );
}
