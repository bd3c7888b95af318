import { useMemo, useState } from "preact/hooks";

import type { Pair } from "../../api/keys";
import { NO_BYTES, spelledOut, textFromBytes } from "../../model/bytes";
import { merge, resolved, type Choice, type Region } from "../../model/merge";
import { count, number } from "../../model/words";
import { Segments } from "../../parts/fields";

interface ResolutionProps {
  mine: string;
  base: Pair;
  theirs: Pair | "deleted";
  /** Goes on with a text, to be stored over that pair. */
  onGoOn: (over: Pair, text: string) => void;
  onClose: () => void;
}

/** Somebody else stored or deleted the key while it was edited. */
export function Resolution({ mine, base, theirs, onGoOn, onClose }: ResolutionProps) {
  if (theirs === "deleted") {
    const nothing = { ...base, value: NO_BYTES, modRevision: 0 };
    return <Overwritten what="deleted this key" onKeep={() => onGoOn(nothing, mine)} onClose={onClose} />;
  }
  if (textFromBytes(theirs.value) === null) {
    const what = "stored a binary value in this key";
    return <Overwritten what={what} onKeep={() => onGoOn(theirs, mine)} onClose={onClose} />;
  }
  const take = (merged: string) => onGoOn(theirs, merged);
  return <Conflict mine={mine} base={base} theirs={theirs} onMerged={take} onClose={onClose} />;
}

interface ConflictProps {
  mine: string;
  base: Pair;
  theirs: Pair;
  onMerged: (text: string) => void;
  onClose: () => void;
}

const CHOICES = [
  ["mine", "Mine"],
  ["theirs", "Theirs"],
  ["both", "Both"],
] as const;

/** Somebody saved the key meanwhile: shows both changes beside what was there before. */
function Conflict({ mine, base, theirs, onMerged, onClose }: ConflictProps) {
  const before = textFromBytes(base.value) ?? "";
  const other = textFromBytes(theirs.value) ?? "";
  const regions = useMemo(() => merge(mine, before, other), [mine, before, other]);
  const [choices, setChoices] = useState<(Choice | undefined)[]>([]);
  const conflicts = regions.filter(({ kind }) => kind === "conflict").length;
  const text = resolved(regions, choices);
  const choose = (index: number, choice: Choice) =>
    setChoices((known) => Array.from({ length: conflicts }, (_, at) => (at === index ? choice : known[at])));
  let index = -1;
  return (
    <section class="conflict" aria-label="Conflict">
      <div class="notice warn" role="alert">
        <p>
          <strong>Another client changed this key while you were editing it</strong>, at revision{" "}
          {number(theirs.modRevision)}.{" "}
          {conflicts === 0
            ? "The two changes do not conflict."
            : `Resolve ${count(conflicts, "conflict")}. Everything else is merged.`}
        </p>
      </div>
      {regions.map((region, at) => {
        if (region.kind === "settled") return <Settled key={at} lines={region.lines.map(spelledOut)} />;
        index += 1;
        const place = index;
        return (
          <Place key={at} region={region} number={place + 1}>
            <Segments
              label={`Conflict ${place + 1}: keep`}
              value={choices[place] ?? ("" as Choice)}
              options={CHOICES}
              onChange={(choice) => choose(place, choice)}
            />
          </Place>
        );
      })}
      <div class="value-bar">
        <span class="grow" />
        <button type="button" onClick={onClose}>
          Discard my change
        </button>
        <button
          type="button"
          class="primary"
          disabled={text === null}
          onClick={() => text !== null && onMerged(text)}
        >
          Continue with the merged value
        </button>
      </div>
    </section>
  );
}

interface OverwrittenProps {
  /** What somebody else did meanwhile. */
  what: string;
  onKeep: () => void;
  onClose: () => void;
}

/** Somebody did what cannot be merged with a text. */
function Overwritten({ what, onKeep, onClose }: OverwrittenProps) {
  return (
    <div class="notice warn" role="alert">
      <p>Another client {what} while you were editing it. You can still store your value.</p>
      <button type="button" onClick={onKeep}>
        Keep my value
      </button>
      <button type="button" onClick={onClose}>
        Discard my change
      </button>
    </div>
  );
}

const SETTLED_LINES = 3;

function Settled({ lines }: { lines: string[] }) {
  if (lines.length <= 2 * SETTLED_LINES) return <pre class="settled">{lines.join("\n")}</pre>;
  const left = lines.length - 2 * SETTLED_LINES;
  return (
    <pre class="settled">
      {lines.slice(0, SETTLED_LINES).join("\n")}
      {`\n… ${count(left, "more line")} …\n`}
      {lines.slice(-SETTLED_LINES).join("\n")}
    </pre>
  );
}

interface PlaceProps {
  region: Extract<Region, { kind: "conflict" }>;
  number: number;
  children: preact.ComponentChildren;
}

function Place({ region, number: place, children }: PlaceProps) {
  const sides = [
    ["Mine", region.mine],
    ["Before", region.base],
    ["Theirs", region.theirs],
  ] as const;
  return (
    <div class="conflict-place">
      <div class="sides">
        {sides.map(([title, lines]) => (
          <div key={title} class={`side ${title.toLowerCase()}`}>
            <h3>{title}</h3>
            <pre tabIndex={0} aria-label={`${title}, conflict ${place}`}>
              {lines.length === 0 ? <span class="faint">nothing</span> : spelledOut(lines.join("\n"))}
            </pre>
          </div>
        ))}
      </div>
      {children}
    </div>
  );
}
