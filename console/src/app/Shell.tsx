import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";

import { duration } from "../model/words";
import { mayDiscard } from "./drafts";
import { Help, Settings } from "./Help";
import { useSession } from "./hooks";
import { PAGES, linkTo, route, type PageName } from "./route";
import { isRoot, nodeSeconds, signOut, type Session } from "./session";
import { usePageShortcuts, useShortcuts } from "./shortcuts";
import { Staleness } from "./Staleness";

const TITLES: Record<PageName, string> = {
  overview: "Overview",
  load: "Load",
  keys: "Keys",
  leases: "Leases",
  members: "Members",
  access: "Access",
  audit: "Audit",
};

const FOR_ROOT: readonly PageName[] = ["load", "access", "audit"];

/** The pages of which a user may see something. */
export function pagesFor(session: Session): readonly PageName[] {
  if (session.prefix !== null || session.who?.onlyReads != null) return ["keys"];
  if (session.who === null) return PAGES.filter((page) => page !== "access");
  return isRoot(session) ? PAGES : PAGES.filter((page) => !FOR_ROOT.includes(page));
}

interface ShellProps {
  page: PageName;
  children: ComponentChildren;
}

export function Shell({ page, children }: ShellProps) {
  const session = useSession();
  const pages = pagesFor(session);
  const [open, setOpen] = useState<"help" | "settings" | null>(null);
  const main = useRef<HTMLElement>(null);
  const first = useRef(true);
  usePageShortcuts(pages);
  useShortcuts({ "?": () => setOpen("help") });
  useEffect(() => {
    document.title = `${TITLES[page]} · ${session.cluster.cluster_name || "Chainfire"}`;
    // A reader hears the new page; the first one was announced by the browser.
    if (!first.current) main.current?.focus({ preventScroll: true });
    first.current = false;
  }, [page]);
  const skip = (event: Event) => {
    event.preventDefault();
    main.current?.focus();
  };
  return (
    <div class="shell">
      <a class="skip" href="#content" onClick={skip}>
        Skip to the content
      </a>
      <TopBar page={page} pages={pages} onOpen={setOpen} />
      <Staleness />
      <main ref={main} id="content" tabIndex={-1} class={`page ${page}`} key={route.value.page}>
        {children}
      </main>
      {open === "help" && <Help onClose={() => setOpen(null)} />}
      {open === "settings" && <Settings onClose={() => setOpen(null)} />}
    </div>
  );
}

interface TopBarProps {
  page: PageName;
  pages: readonly PageName[];
  onOpen: (dialog: "help" | "settings") => void;
}

function TopBar({ page, pages, onOpen }: TopBarProps) {
  const session = useSession();
  return (
    <header class="top">
      <span class="brand">
        <Logo /> Chainfire
      </span>
      {pages.length > 1 && (
        <nav aria-label="Pages">
          {pages.map((name) => (
            <a key={name} href={linkTo(name)} aria-current={name === page ? "page" : undefined}>
              {TITLES[name]}
            </a>
          ))}
        </nav>
      )}
      <div class="top-end">
        {session.ends !== null && <Ending ends={session.ends} />}
        <span class="who">{nameOf(session)}</span>
        <button type="button" class="quiet" onClick={() => onOpen("settings")}>
          Settings
        </button>
        <button type="button" class="quiet" aria-label="Keyboard shortcuts" onClick={() => onOpen("help")}>
          ?
        </button>
        {session.who !== null && (
          <button type="button" class="quiet" onClick={() => confirmSignOut(session)}>
            Sign out
          </button>
        )}
      </div>
    </header>
  );
}

function confirmSignOut(session: Session): void {
  const isShared = session.prefix !== null;
  if (isShared && !confirm("Signing out ends this link for everyone who has it.")) return;
  if (mayDiscard()) void signOut(session);
}

function nameOf({ who }: Session): string {
  if (who === null) return "no authentication";
  if (who.onlyReads !== null) return "read-only";
  return who.isKnown ? who.user : "permissions unknown";
}

export function Logo() {
  return (
    <svg class="logo" viewBox="0 0 32 20" aria-hidden="true">
      <rect x="2.5" y="4" width="16" height="12" rx="6" />
      <rect x="13.5" y="4" width="16" height="12" rx="6" />
    </svg>
  );
}

const ENDS_SOON_SECONDS = 3_600;

/** How long the session still lasts. */
function Ending({ ends }: { ends: number }) {
  const [now, setNow] = useState(nodeSeconds());
  useEffect(() => {
    const timer = setInterval(() => setNow(nodeSeconds()), 1_000);
    return () => clearInterval(timer);
  }, []);
  const left = ends - now;
  return (
    <span class={left < ENDS_SOON_SECONDS ? "badge warn" : "faint small"}>expires in {duration(left)}</span>
  );
}
