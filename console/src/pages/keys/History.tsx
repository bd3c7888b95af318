import { useEffect, useState } from "preact/hooks";

import { deletionBefore, versionsBefore, type Versions } from "../../api/history";
import { getPair, type Pair } from "../../api/keys";
import { Problem } from "../../api/problem";
import { useAction, useLoad, useSession } from "../../app/hooks";
import type { Bytes } from "../../model/bytes";
import { comparedAs, formatOf, languageOf, sharedFormat, shownAs } from "../../model/values";
import { number } from "../../model/words";
import { Code } from "../../parts/Code";
import { Segments } from "../../parts/fields";
import { Empty, ErrorNotice, Loading } from "../../parts/notices";
import { RestoreDialog } from "./RestoreDialog";
import { Version } from "./Version";
import { linkFrom, type Place } from "./place";

interface HistoryProps {
  name: Bytes;
  /** Null: there is no such key now. */
  current: Pair | null;
  place: Place;
  canWrite: boolean;
  onChanged: () => void;
}

/** A version of a key, or the place where it was deleted. */
export type Entry = { kind: "version"; pair: Pair } | { kind: "deletion"; revision: number };

export function History({ name, current, place, canWrite, onChanged }: HistoryProps) {
  // The list stays while it is read, however often the key is written.
  const [newest, setNewest] = useState(current);
  const { entries, end, reading, readMore } = useHistory(name, newest);
  const [isFollowing, setFollowing] = useState(false);
  const isBehind = newest?.modRevision !== current?.modRevision;
  useEffect(() => {
    if (!isFollowing || !isBehind) return;
    setNewest(current);
    setFollowing(false);
  }, [isFollowing, isBehind]);
  const [chosen, setChosen] = useState<number | null>(null);
  const [restored, setRestored] = useState<Pair | null>(null);
  const versions = entries.flatMap((entry) => (entry.kind === "version" ? [entry.pair] : []));
  const shown = versions.find(({ modRevision }) => modRevision === chosen) ?? versions[0] ?? null;
  const showRestored = () => {
    setFollowing(true);
    onChanged();
  };
  return (
    <div class="history">
      {isBehind && (
        <div class="notice slim" role="status">
          <p>This key was {current === null ? "deleted" : "changed"} after this list was read.</p>
          <button type="button" onClick={() => setNewest(current)}>
            Show
          </button>
        </div>
      )}
      <ol class="versions" aria-label="Versions, newest first" hidden={entries.length === 0}>
        {entries.map((entry) =>
          entry.kind === "deletion" ? (
            <li key={entry.revision} class="deletion">
              Deleted at revision {number(entry.revision)}
            </li>
          ) : (
            <Version
              key={entry.pair.modRevision}
              pair={entry.pair}
              isCurrent={entry.pair.modRevision === current?.modRevision}
              isChosen={entry.pair === shown}
              onChoose={() => setChosen(entry.pair.modRevision)}
            />
          ),
        )}
      </ol>
      {reading.isBusy && <Loading what="earlier versions" />}
      <ErrorNotice error={reading.error} />
      {!reading.isBusy && <End end={end} isEmpty={entries.length === 0} onMore={readMore} />}
      {shown !== null && (
        <Difference shown={shown} current={current}>
          <a class="button" href={linkFrom(place, { at: shown.modRevision, view: "value" })}>
            View the store at this revision
          </a>
          {canWrite && shown.modRevision !== current?.modRevision && (
            <button type="button" class="primary" onClick={() => setRestored(shown)}>
              Restore
            </button>
          )}
        </Difference>
      )}
      {restored !== null && (
        <RestoreDialog version={restored} onRestored={showRestored} onClose={() => setRestored(null)} />
      )}
    </div>
  );
}

function useHistory(name: Bytes, current: Pair | null) {
  const { connection } = useSession();
  const reading = useAction();
  const [entries, setEntries] = useState<Entry[]>([]);
  const [end, setEnd] = useState<Versions["end"]>("more");

  /** Goes on behind the oldest version that is known. */
  const readOn = async (known: Entry[]) => {
    const last = known.at(-1);
    const { pairs, end: reached } = await versionsBefore(
      connection,
      name,
      last === undefined ? 0 : revisionOf(last),
    );
    setEntries([...known, ...pairs.map((pair): Entry => ({ kind: "version", pair }))]);
    setEnd(reached);
  };
  /** Goes on behind the creation of the key, with what was deleted before it. */
  const readBeforeCreation = async (known: Entry[]) => {
    const last = known.at(-1);
    const before = last === undefined ? Number.MAX_SAFE_INTEGER : revisionOf(last);
    const deletion = await deletionBefore(connection, name, before);
    if (deletion === null) setEnd("forgotten");
    else await readOn([...known, { kind: "deletion", revision: deletion }]);
  };
  useEffect(() => {
    const first: Entry[] = current === null ? [] : [{ kind: "version", pair: current }];
    setEntries(first);
    void reading.run(() => (current === null ? readBeforeCreation(first) : readOn(first)));
  }, [name, current?.modRevision]);
  const readMore = () =>
    void reading.run(() => (end === "created" ? readBeforeCreation(entries) : readOn(entries)));
  return { entries, end, reading, readMore };
}

function revisionOf(entry: Entry): number {
  return entry.kind === "deletion" ? entry.revision : entry.pair.modRevision;
}

interface EndProps {
  end: Versions["end"];
  isEmpty: boolean;
  onMore: () => void;
}

function End({ end, isEmpty, onMore }: EndProps) {
  if (end === "forgotten") {
    const text = "The history has no earlier versions of this key.";
    return isEmpty ? <Empty title={text} /> : <p class="faint">{text}</p>;
  }
  return (
    <button type="button" onClick={onMore}>
      {end === "more" ? "Earlier versions" : "Look for versions before a deletion"}
    </button>
  );
}

interface DifferenceProps {
  shown: Pair;
  current: Pair | null;
  children: preact.ComponentChildren;
}

const AGAINST = [
  ["before", "This change"],
  ["now", "Since then"],
  ["none", "Value"],
] as const;

function Difference({ shown, current, children }: DifferenceProps) {
  const [against, setAgainst] = useState<"before" | "now" | "none">("before");
  const { value: earlier, error } = useLoad(
    async (connection, signal) => ({
      pair: shown.version === 1 ? null : await getPair(connection, shown.key, shown.modRevision - 1, signal),
    }),
    [shown.modRevision],
  );
  const previous = earlier?.pair;
  const isForgotten = error instanceof Problem && error.isCompacted;
  const other = against === "before" ? previous : against === "now" ? current : null;
  const values = other === null || other === undefined ? [shown.value] : [shown.value, other.value];
  const format = sharedFormat(shown.key, values, formatOf(shown.key, shown.value));
  // A created key has changed everything; a difference to nothing would only colour it.
  const [before, text] =
    other === null || other === undefined
      ? [undefined, shownAs(format, shown.value)]
      : comparedAs(format, other.value, shown.value);
  return (
    <section class="difference" aria-label={`Revision ${shown.modRevision}`}>
      <div class="value-bar">
        <Segments label="Show" value={against} options={AGAINST} onChange={setAgainst} />
        <span class="grow" />
        {children}
      </div>
      {against === "before" && isForgotten && (
        <p class="faint">The version before this one is compacted, so this is the whole value.</p>
      )}
      {against === "before" && !isForgotten && <ErrorNotice error={error} />}
      <Code
        text={against === "now" && before !== undefined ? before : text}
        before={against === "now" && before !== undefined ? text : before}
        language={languageOf(format)}
        label={`Value at revision ${shown.modRevision}`}
      />
    </section>
  );
}
