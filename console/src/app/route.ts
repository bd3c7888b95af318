import { signal } from "@preact/signals";

import { bytesFromPercent, percentFromBytes, type Bytes } from "../model/bytes";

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

export const route = signal<Route>(readRoute(location.hash));

addEventListener("hashchange", () => {
  route.value = readRoute(location.hash);
});

export function go(page: PageName, parameters: RouteParameters = {}): void {
  location.hash = linkTo(page, parameters);
}
