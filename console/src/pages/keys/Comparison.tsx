import { useMemo, useState } from "preact/hooks";

import type { Connection } from "../../api/connection";
import { getPair, pages, type Pair } from "../../api/keys";
import { useLoad, useSession } from "../../app/hooks";
import { may } from "../../app/session";
import { NO_BYTES, readable, type Bytes } from "../../model/bytes";
import { compare, type Difference } from "../../model/compare";
import { decodeObject } from "../../model/kubernetes";
import { Pager } from "../../model/pager";
import { keysWithPrefix, oneKey } from "../../model/ranges";
import { comparedAs, languageOf, sharedFormat, shownAs } from "../../model/values";
import { count, number } from "../../model/words";
import { Code } from "../../parts/Code";
import { Empty, ErrorNotice, Loading } from "../../parts/notices";
import { Badge } from "../../parts/small";
import { VirtualList } from "../../parts/VirtualList";
import { linkFrom, move, type Place } from "./place";
import { RestoreDialog } from "./RestoreDialog";

interface ComparisonProps {
  place: Place;
  compared: { from: number; to: number };
}

const PAGE_KEYS = 5_000;
const KEYS_MAX = 200_000;

const TONES = { added: "good", removed: "bad", changed: "plain" } as const;

/** What is different under a prefix between two revisions. */
export function Comparison({ place, compared }: ComparisonProps) {
  const { from, to } = compared;
  const [chosen, setChosen] = useState<Bytes | null>(null);
  const {
    value: differences,
    error,
    reload,
  } = useLoad(
    async (connection, signal) => {
      const before = await allKeys(connection, place.folder, from, signal);
      return compare(before, await allKeys(connection, place.folder, to, signal));
    },
    [place.folder, from, to],
  );
  const pager = useMemo(
    () => new Pager<Difference>(() => Promise.resolve({ items: differences ?? [], more: false })),
    [differences],
  );
  return (
    <section class="comparison">
      <header class="section-head">
        <h2>
          From revision {number(from)} to {number(to)}
        </h2>
        <a class="button" href={linkFrom(place, { compared: null })}>
          Back to the keys
        </a>
      </header>
      <ErrorNotice error={error} onRetry={reload} />
      {differences === null && error === null && <Loading what="the keys at both revisions" />}
      {differences?.length === 0 && <Empty title="Nothing changed here between these revisions" />}
      {differences !== null && differences.length > 0 && (
        <div class={chosen === null ? "split" : "split open"}>
          <div class="listing">
            <VirtualList
              pager={pager}
              label={count(differences.length, "difference")}
              onError={() => undefined}
              onLeave={() => move(place, { compared: null })}
              isChosen={({ name }) => name === chosen}
              row={({ name, kind }, focusable) => (
                <button type="button" class="difference-row" onClick={() => setChosen(name)} {...focusable}>
                  <span class="name mono">{readable(name.slice(place.folder.length) as Bytes)}</span>
                  <Badge tone={TONES[kind]}>{kind}</Badge>
                </button>
              )}
            />
            <footer class="list-foot faint">{count(differences.length, "difference")}</footer>
          </div>
          {chosen !== null && (
            <TwoValues key={chosen} name={chosen} from={from} to={to} onClose={() => setChosen(null)} />
          )}
        </div>
      )}
    </section>
  );
}

async function allKeys(
  connection: Connection,
  prefix: Bytes,
  revision: number,
  signal: AbortSignal,
): Promise<Pair[]> {
  const found: Pair[] = [];
  for await (const page of pages(connection, keysWithPrefix(prefix), {
    revision,
    limit: PAGE_KEYS,
    keysOnly: true,
    signal,
  })) {
    found.push(...page.pairs);
    if (found.length > KEYS_MAX) {
      throw new Error(`there are more than ${number(KEYS_MAX)} keys here; choose a smaller folder`);
    }
  }
  return found;
}

interface TwoValuesProps {
  name: Bytes;
  from: number;
  to: number;
  onClose: () => void;
}

function TwoValues({ name, from, to, onClose }: TwoValuesProps) {
  const session = useSession();
  const [restoring, setRestoring] = useState(false);
  const [isRestored, setRestored] = useState(false);
  const { value: both, error } = useLoad(
    (connection, signal) =>
      Promise.all([from, to].map((revision) => getPair(connection, name, revision, signal))),
    [name, from, to],
  );
  const earlier = both?.[0] ?? null;
  const before = earlier?.value ?? null;
  const after = both?.[1]?.value ?? null;
  const values = [before, after].filter((value) => value !== null);
  // A custom resource is stored as one long line of JSON.
  const areObjects = values.every((value) => decodeObject(value) !== null);
  const format = sharedFormat(name, values, areObjects ? "kubernetes" : "text");
  const [oldText, text] =
    before === null || after === null
      ? [undefined, shownAs(format, after ?? before ?? NO_BYTES)]
      : comparedAs(format, before, after);
  return (
    <section class="pane" aria-label="Both values">
      <header class="pane-head">
        <button type="button" class="back quiet" aria-label="Close this key" onClick={onClose}>
          ✕
        </button>
        <h2 class="mono">{readable(name)}</h2>
      </header>
      <ErrorNotice error={error} />
      {both !== null && (
        <>
          {before === null && <p class="faint">The key was created; this is its value.</p>}
          {after === null && <p class="faint">The key was deleted; this was its value.</p>}
          <Code text={text} before={oldText} language={languageOf(format)} label="What changed" />
        </>
      )}
      {earlier !== null && may(session, "write", oneKey(name)) && (
        <div class="value-bar">
          <span class="grow" role="status">
            {isRestored && "The earlier value is restored."}
          </span>
          <button type="button" class="primary" onClick={() => setRestoring(true)}>
            Restore the earlier value
          </button>
        </div>
      )}
      {earlier !== null && restoring && (
        <RestoreDialog
          version={earlier}
          onRestored={() => setRestored(true)}
          onClose={() => setRestoring(false)}
        />
      )}
    </section>
  );
}
