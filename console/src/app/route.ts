import { signal } from "@preact/signals";

import { bytesFromPercent, percentFromBytes, type Bytes } from "../model/bytes";
import { readInvitation, type Invitation } from "../model/fragment";
import { mayDiscard } from "./drafts";

export const PAGES = ["overview", "load", "keys", "leases", "members", "access", "audit"] as const;
export type PageName = (typeof PAGES)[number];

/** Where one is: `#/keys?prefix=web%2F&key=web%2Fa`. Parameters are bytes, as keys are. */
export interface Route {
  page: PageName;
  parameters: Record<string, Bytes>;
}

export type RouteParameters = Record<string, Bytes | number | undefined>;

function readRoute(hash: string): Route {
  const [path = "", query = ""] = hash.replace(/^#\/?/, "").split("?");
  const page = PAGES.find((name) => name === path) ?? "overview";
  const pairs = query.split("&").filter((pair) => pair !== "");
  const parameters = pairs.map((pair) => {
    const [name = "", value = ""] = pair.split("=");
    return [name, bytesFromPercent(value)] as const;
  });
  return { page, parameters: Object.fromEntries(parameters) };
}

export function linkTo(page: PageName, parameters: RouteParameters = {}): string {
  const query = Object.entries(parameters)
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => `${name}=${percentFromBytes(String(value) as Bytes)}`)
    .join("&");
  return query === "" ? `#/${page}` : `#/${page}?${query}`;
}

/** What the last link carried. Its secret must not stay in the address bar, nor in the history. */
export const invitation = signal<Invitation | null>(readInvitation(location.hash));
if (invitation.peek() !== null) history.replaceState(null, "", location.pathname);

export const route = signal<Route>(readRoute(location.hash));

addEventListener("hashchange", ({ oldURL }) => {
  // A link that is opened in a tab with this page changes only what is behind `#`.
  const invited = readInvitation(location.hash);
  if (invited !== null) invitation.value = invited;
  if (invited === null && mayDiscard()) route.value = readRoute(location.hash);
  else history.replaceState(null, "", oldURL);
});

export function go(page: PageName, parameters: RouteParameters = {}): void {
  location.hash = linkTo(page, parameters);
}
