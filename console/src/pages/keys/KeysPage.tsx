import { useEffect, useMemo, useRef, useState } from "preact/hooks";

import { tree, type Entry } from "../../api/tree";
import { useDebounced, useSession } from "../../app/hooks";
import { may } from "../../app/session";
import { useShortcuts } from "../../app/shortcuts";
import { bytesFromText, concat, type Bytes } from "../../model/bytes";
import { folderOf } from "../../model/folders";
import { Pager } from "../../model/pager";
import { keysWithPrefix } from "../../model/ranges";
import { Comparison } from "./Comparison";
import { Granted } from "./Granted";
import { KeyPane } from "./KeyPane";
import { Listing } from "./Listing";
import { TimeTravel } from "./TimeTravel";
import { Toolbar } from "./Toolbar";
import { move, placeOf, type Place } from "./place";
import { useChanges } from "./useChanges";

const TYPING_MS = 120;

export function KeysPage() {
  const session = useSession();
  const place = placeOf(session);
  const [typed, setTyped] = useState("");
  const search = useDebounced(typed, TYPING_MS);
  useEffect(() => setTyped(""), [place.folder]);
  const prefix = concat(place.folder, bytesFromText(search));
  const list = useList(place, prefix);
  // Who may not read the folder may still read what they search for in it.
  const watched = may(session, "read", keysWithPrefix(place.folder)) ? place.folder : prefix;
  const changes = useChanges(watched, place.at === 0 ? list.revision : null);
  useShortcuts({ r: list.reload });

  const up = () => move(place, { folder: folderOf(place.folder, place.root, place.separator) });
  const isOpen = place.key !== null;
  return (
    <div class={place.at === 0 ? "keys" : "keys past"}>
      <h1 class="hidden">Keys</h1>
      <TimeTravel place={place} />
      <Toolbar
        place={place}
        typed={typed}
        onType={setTyped}
        onChanged={list.reload}
        revision={list.revision ?? 0}
      />
      {place.compared !== null ? (
        <Comparison place={place} compared={place.compared} />
      ) : (
        <div class={isOpen ? "split open" : "split"}>
          {may(session, "read", keysWithPrefix(prefix)) ? (
            <Listing place={place} list={list} search={search} changes={changes} onLeave={up} />
          ) : (
            <Granted place={place} />
          )}
          {place.key !== null && (
            <KeyPane
              key={`${place.key}@${place.at}`}
              place={place}
              name={place.key}
              hasChanged={changes.byKey.has(place.key)}
              onChanged={list.reload}
            />
          )}
        </div>
      )}
    </div>
  );
}

export interface List {
  pager: Pager<Entry>;
  /** Differs between lists, and stays when one is read again. */
  identity: string;
  /** At which everything in the list was read; null = it is not there yet. */
  revision: number | null;
  reload: () => void;
}

/** A list whose pages are all of one revision, so that they fit together whatever is written meanwhile. */
function useList({ at, separator }: Place, prefix: Bytes): List {
  const { connection } = useSession();
  const [round, setRound] = useState(0);
  const [read, setRead] = useState<{ pager: Pager<Entry>; revision: number } | null>(null);
  const identity = [prefix, separator, at].join("\n");
  const latest = useRef<{ identity: string; pager: Pager<Entry> } | null>(null);
  const pager = useMemo(() => {
    let revision = at;
    const former = latest.current?.identity === identity ? latest.current.pager : undefined;
    const made: Pager<Entry> = new Pager(async (after) => {
      const page = await tree(connection, { prefix, separator, after: after?.name, revision });
      revision = revision === 0 ? page.revision : revision;
      setRead({ pager: made, revision });
      return { items: page.entries, more: page.more };
    }, former);
    latest.current = { identity, pager: made };
    return made;
  }, [connection, identity, round]);
  return {
    pager,
    identity,
    revision: read?.pager === pager ? read.revision : null,
    reload: () => setRound((number) => number + 1),
  };
}
