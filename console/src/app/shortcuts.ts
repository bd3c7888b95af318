import { useEffect, useRef } from "preact/hooks";

import { go, type PageName } from "./route";

/** What `g` and a letter open. */
export const PAGE_LETTERS: Record<string, PageName> = {
  o: "overview",
  t: "load",
  k: "keys",
  l: "leases",
  m: "members",
  a: "access",
  u: "audit",
};

const SEQUENCE_MS = 1_500;

type Handlers = Record<string, () => void>;

function isTyping(event: KeyboardEvent): boolean {
  // The editor is in a shadow root, so the event's own target is only its host.
  const target = event.composedPath()[0];
  if (!(target instanceof HTMLElement)) return false;
  return target.isContentEditable || ["INPUT", "TEXTAREA", "SELECT"].includes(target.tagName);
}

/** Listens for single letters while nobody types and no dialog is open. */
export function useShortcuts(handlers: Handlers): void {
  const latest = useRef(handlers);
  latest.current = handlers;
  useEffect(() => {
    const press = (event: KeyboardEvent) => {
      if (event.ctrlKey || event.metaKey || event.altKey || event.defaultPrevented) return;
      if (isTyping(event) || document.querySelector("dialog[open]") !== null) return;
      const handler = latest.current[event.key];
      if (handler === undefined) return;
      event.preventDefault();
      handler();
    };
    addEventListener("keydown", press);
    return () => removeEventListener("keydown", press);
  }, []);
}

/** `g` and then a letter opens a page. */
export function usePageShortcuts(pages: readonly PageName[]): void {
  const began = useRef(0);
  const letters = Object.entries(PAGE_LETTERS).map(([letter, page]) => [
    letter,
    () => {
      if (Date.now() - began.current < SEQUENCE_MS && pages.includes(page)) go(page);
      began.current = 0;
    },
  ]);
  useShortcuts({
    ...(Object.fromEntries(letters) as Handlers),
    g: () => {
      began.current = Date.now();
    },
  });
}
