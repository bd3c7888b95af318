import { useEffect, useState } from "preact/hooks";

import { range } from "../../api/keys";
import { Problem } from "../../api/problem";
import type { Entry } from "../../api/tree";
import { useLoad } from "../../app/hooks";
import { bytesFromText, concat, readable, type Bytes } from "../../model/bytes";
import { rowOf } from "../../model/folders";
import { keysWithPrefix } from "../../model/ranges";
import { count, number, size } from "../../model/words";
import { Empty, ErrorNotice } from "../../parts/notices";
import { VirtualList } from "../../parts/VirtualList";
import type { List } from "./KeysPage";
import { linkFrom, type Place } from "./place";
import { CHANGES_MAX, type Changes } from "./useChanges";

interface ListingProps {
  place: Place;
  list: List;
  search: string;
  changes: Changes;
  onLeave: () => void;
}

export function Listing({ place, list, search, changes, onLeave }: ListingProps) {
  const [error, setError] = useState<unknown>(null);
  useEffect(() => setError(null), [list.pager]);
  const { pager, revision, reload } = list;
  const prefix = concat(place.folder, bytesFromText(search));
  const marks = marksOf(changes, prefix, place.separator);
  const isForgotten = error instanceof Problem && error.isCompacted;
  const isEmpty = revision !== null && pager.length === 0 && !pager.hasMore;
  return (
    <section class="listing" aria-label="List of keys">
      <div class="list-head" aria-hidden="true">
        <span>Name</span>
        <span>Size</span>
        <span>Revision</span>
      </div>
      {error !== null && !isForgotten && <ErrorNotice error={error} onRetry={reload} />}
      {isForgotten && place.at !== 0 && (
        <Empty title="This revision has been compacted">
          <p>The cluster compacts its history after a while. Choose a newer revision.</p>
        </Empty>
      )}
      {isForgotten && place.at === 0 && (
        <div class="notice">
          <p>The list's revision was compacted while it was open.</p>
          <button type="button" onClick={reload}>
            Reload
          </button>
        </div>
      )}
      {isEmpty && <Nothing place={place} search={search} />}
      <VirtualList
        key={list.identity}
        pager={pager}
        label="Keys"
        onError={setError}
        onLeave={onLeave}
        isChosen={({ name }) => name === place.key}
        row={(entry, focusable) => (
          <Row entry={entry} place={place} mark={marks.get(entry.name)} {...focusable} />
        )}
      />
      <Foot
        place={place}
        prefix={prefix}
        revision={revision}
        changes={changes}
        marks={marks}
        onReload={reload}
      />
    </section>
  );
}

type Mark = "new" | "changed" | "deleted";

/** What has happened to the rows since they were read. */
function marksOf({ byKey }: Changes, prefix: Bytes, separator: Bytes): Map<Bytes, Mark> {
  const marks = new Map<Bytes, Mark>();
  for (const [key, { isDelete, pair }] of byKey) {
    if (!key.startsWith(prefix)) continue;
    const row = rowOf(key, prefix, separator);
    if (row !== key) marks.set(row, "changed");
    else marks.set(row, isDelete ? "deleted" : pair.version === 1 ? "new" : "changed");
  }
  return marks;
}

interface RowProps {
  entry: Entry;
  place: Place;
  mark: Mark | undefined;
  tabIndex: number;
}

function Row({ entry, place, mark, tabIndex }: RowProps) {
  const isFolder = entry.kind === "folder";
  const name = readable(entry.name.slice(place.folder.length) as Bytes);
  const link = isFolder
    ? linkFrom(place, { folder: entry.name, key: null })
    : linkFrom(place, { key: entry.name, view: "value" });
  return (
    <a href={link} tabIndex={tabIndex} class={isFolder ? "folder" : undefined} title={readable(entry.name)}>
      <span class="name mono">
        {name === "" ? "(this name)" : name}
        {mark !== undefined && (
          <span class={`mark-dot ${mark}`} title={`${mark} since this list was read`}>
            <span class="hidden">, {mark}</span>
          </span>
        )}
      </span>
      <span class="faint">{isFolder ? "" : size(entry.bytes)}</span>
      <span class="faint">{isFolder ? "" : number(entry.modRevision)}</span>
    </a>
  );
}

function Nothing({ place, search }: { place: Place; search: string }) {
  if (search !== "") {
    return (
      <Empty title={`No key here starts with “${search}”`}>
        <p>To find a deleted key, type its whole name and open its history below.</p>
      </Empty>
    );
  }
  return (
    <Empty title="There are no keys here">
      {place.at === 0 && (
        <p>
          Press <kbd>n</kbd> to create the first one.
        </p>
      )}
    </Empty>
  );
}

interface FootProps {
  place: Place;
  prefix: Bytes;
  revision: number | null;
  changes: Changes;
  marks: Map<Bytes, Mark>;
  onReload: () => void;
}

/** How many keys there are, and what has changed since they were read. */
function Foot({ place, prefix, revision, changes, marks, onReload }: FootProps) {
  const { value: keys } = useLoad(
    async (connection, signal) => {
      if (revision === null) return null;
      return (await range(connection, keysWithPrefix(prefix), { countOnly: true, revision, signal })).count;
    },
    [prefix, revision],
  );
  return (
    <footer class="list-foot faint">
      <span>{keys === null ? "" : count(keys, "key")}</span>
      {prefix !== place.folder && (
        <a href={linkFrom(place, { key: prefix, view: "history" })}>History of this name</a>
      )}
      {place.at === 0 && (
        <span class={changes.isLive ? "live" : "live off"}>
          {marks.size > 0 ? (
            <button type="button" class="link" onClick={onReload}>
              {changes.byKey.size === CHANGES_MAX && "At least "}
              {count(marks.size, "change")}: show
            </button>
          ) : changes.isLive ? (
            "live"
          ) : (
            "not live"
          )}
        </span>
      )}
    </footer>
  );
}
