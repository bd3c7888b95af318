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
import { route, type PageName } from "./route";
import { readCluster, resume, session, signIn, type Cluster } from "./session";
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

interface AppProps {
  /** What the link carried with which the page was opened. */
  invitation: Invitation | null;
}

export function App({ invitation }: AppProps) {
  const [cluster, setCluster] = useState<Cluster | null>(null);
  const [error, setError] = useState<unknown>(null);
  const [round, setRound] = useState(0);
  useEffect(() => {
    setError(null);
    open(invitation, setCluster).catch(setError);
  }, [round]);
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
async function open(invitation: Invitation | null, found: (cluster: Cluster) => void): Promise<void> {
  const cluster = await readCluster();
  try {
    if (!cluster.authentication) await signIn(cluster, null, false);
    else if (invitation !== null) await signIn(cluster, invitation, true);
    else await resume(cluster);
  } finally {
    found(cluster);
  }
}
