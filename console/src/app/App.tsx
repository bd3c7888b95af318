import { useEffect, useState } from "preact/hooks";

import type { Invitation } from "../model/fragment";
import { ErrorNotice, Loading } from "../parts/notices";
import { AccessPage } from "../pages/access/AccessPage";
import { AuditPage } from "../pages/audit/AuditPage";
import { KeysPage } from "../pages/keys/KeysPage";
import { LeasesPage } from "../pages/leases/LeasesPage";
import { LoadPage } from "../pages/load/LoadPage";
import { MembersPage } from "../pages/members/MembersPage";
import { OverviewPage } from "../pages/overview/OverviewPage";
import { SignInPage } from "../pages/sign-in/SignInPage";
import { invitation, route, type PageName } from "./route";
import { close, readCluster, resume, session, signIn, type Cluster } from "./session";
import { Shell, pagesFor } from "./Shell";

const CONTENT: Record<PageName, () => preact.JSX.Element> = {
  overview: OverviewPage,
  load: LoadPage,
  keys: KeysPage,
  leases: LeasesPage,
  members: MembersPage,
  access: AccessPage,
  audit: AuditPage,
};

export function App() {
  const [cluster, setCluster] = useState<Cluster | null>(null);
  const [error, setError] = useState<unknown>(null);
  const [round, setRound] = useState(0);
  useEffect(() => {
    setError(null);
    open(invitation.value, setCluster).catch(setError);
  }, [round, invitation.value]);
  if (session.value === null) {
    if (cluster !== null) return <SignInPage cluster={cluster} refusal={error} />;
    return (
      <main class="sign-in">
        <h1 class="hidden">Chainfire</h1>
        {error === null ? (
          <Loading what="the cluster's name" />
        ) : (
          <ErrorNotice error={error} onRetry={() => setRound((number) => number + 1)} />
        )}
      </main>
    );
  }
  const pages = pagesFor(session.value);
  const page = pages.find((name) => name === route.value.page) ?? pages[0] ?? "keys";
  const Content = CONTENT[page];
  return (
    <Shell page={page}>
      <Content />
    </Shell>
  );
}

/** Opens a session where none has to be asked for; otherwise the form does. */
async function open(invited: Invitation | null, found: (cluster: Cluster) => void): Promise<void> {
  if (invited !== null) close(null);
  const cluster = await readCluster();
  try {
    if (!cluster.authentication) await signIn(cluster, null, false);
    else if (invited !== null) await signIn(cluster, invited, true);
    else await resume(cluster);
  } finally {
    found(cluster);
  }
}
