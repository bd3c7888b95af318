import { useState } from "preact/hooks";

import type { Connection } from "../../api/connection";
import { scanPairs, type ScanOptions } from "../../api/scan";
import { useLoad, useSession } from "../../app/hooks";
import { may, partsToRead } from "../../app/session";
import { NO_BYTES, ZERO_BYTE, bytesFromText, concat, readable, type Bytes } from "../../model/bytes";
import { keysWithPrefix } from "../../model/ranges";
import { excerpt, find } from "../../model/search";
import { count, number } from "../../model/words";
import { Dialog } from "../../parts/Dialog";
import { Check, Segments, TextField } from "../../parts/fields";
import { ErrorNotice } from "../../parts/notices";
import { linkFrom, type Place } from "./place";

/** Matches on a page. The next page takes its place. */
const MATCHES_MAX = 100;

const PARTS = [
  ["both", "Keys and values"],
  ["keys", "Keys"],
  ["values", "Values"],
] as const;

interface Query {
  text: Bytes;
  part: (typeof PARTS)[number][0];
  ignoresCase: boolean;
  /** The last match of the page before; empty on the first. */
  after: Bytes;
  revision: number;
}

interface Found {
  matches: { key: Bytes; shown: [string, string, string] | null }[];
  revision: number;
  more: boolean;
}

/** Finds the keys of the folder whose name or value contains a text. */
export function SearchDialog({ place, onClose }: { place: Place; onClose: () => void }) {
  const [text, setText] = useState("");
  const [part, setPart] = useState<Query["part"]>("both");
  const [ignoresCase, setIgnoresCase] = useState(true);
  const [query, setQuery] = useState<Query | null>(null);
  const submit = (event: Event) => {
    event.preventDefault();
    setQuery({ text: bytesFromText(text), part, ignoresCase, after: NO_BYTES, revision: place.at });
  };
  return (
    <Dialog title={`Search in ${readable(place.folder) || "all keys"}`} onClose={onClose} isWide>
      <form class="dialog-body" onSubmit={submit}>
        <TextField label="Text to find" value={text} onChange={setText} isMono isRequired hasFocus />
        <div class="value-bar">
          <Segments label="Search in" value={part} options={PARTS} onChange={setPart} />
          <Check label="Ignore case (A to Z)" isChecked={ignoresCase} onChange={setIgnoresCase} />
          <span class="grow" />
          <button class="primary">Search</button>
        </div>
        {query !== null && <Matches place={place} query={query} onQuery={setQuery} onClose={onClose} />}
      </form>
    </Dialog>
  );
}

interface MatchesProps {
  place: Place;
  query: Query;
  onQuery: (query: Query) => void;
  onClose: () => void;
}

function Matches({ place, query, onQuery, onClose }: MatchesProps) {
  const session = useSession();
  const [read, setRead] = useState(0);
  const keys = keysWithPrefix(place.folder);
  const { value, error, reload } = useLoad(
    async (connection, signal) => {
      const rest = query.after === "" ? keys : { ...keys, key: concat(query.after, ZERO_BYTE) };
      const parts = partsToRead(session, rest);
      if (parts.length === 0) throw new Error("you may not read any key here");
      return search(connection, query, { parts, revision: query.revision, signal }, setRead);
    },
    [query],
  );
  if (error !== null) return <ErrorNotice error={error} onRetry={reload} />;
  if (value === null) return <p role="status">{count(read, "key")} read…</p>;
  const { matches, revision, more } = value;
  return (
    <>
      <p role="status">
        {count(matches.length, "match", "matches")} at revision {number(revision)}
        {more ? ", and there are more." : "."}
        {!may(session, "read", keys) && " Only the keys that you may read are included."}
      </p>
      <table class="found" aria-label="Matches">
        <tbody class="mono">
          {matches.map(({ key, shown }) => (
            <tr key={key}>
              <td>
                <a href={linkFrom(place, { key, view: "value" })} onClick={onClose}>
                  {readable(key)}
                </a>
              </td>
              <td>
                {shown?.[0]}
                {shown !== null && <mark>{shown[1]}</mark>}
                {shown?.[2]}
              </td>
            </tr>
          ))}
        </tbody>
      </table>
      {more && (
        <button
          type="button"
          onClick={() => onQuery({ ...query, revision, after: matches.at(-1)?.key ?? NO_BYTES })}
        >
          Next matches
        </button>
      )}
    </>
  );
}

async function search(
  connection: Connection,
  { text, part, ignoresCase }: Query,
  options: ScanOptions,
  onRead: (keys: number) => void,
): Promise<Found> {
  const found: Found = { matches: [], revision: options.revision, more: false };
  let read = 0;
  onRead(read);
  for await (const { pairs, revision } of scanPairs(connection, options, part === "keys")) {
    found.revision = revision;
    for (const { key, value } of pairs) {
      const at = find(value, text, ignoresCase);
      if (at < 0 && (part === "values" || find(key, text, ignoresCase) < 0)) continue;
      if (found.matches.length === MATCHES_MAX) return { ...found, more: true };
      found.matches.push({ key, shown: at < 0 ? null : excerpt(value, at, text.length) });
    }
    read += pairs.length;
    onRead(read);
  }
  return found;
}
