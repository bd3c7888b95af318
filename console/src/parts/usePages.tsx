import { useState } from "preact/hooks";

/** Shows a list one page at a time. `after` is where the page begins; undefined on the first one. */
export function usePages<T>(what: string) {
  const [starts, setStarts] = useState<T[]>([]);
  /** `next` is where the next page begins; null on the last one. */
  const buttons = (next: T | null) =>
    (starts.length > 0 || next !== null) && (
      <div class="value-bar">
        <span class="faint grow">
          Page {starts.length + 1}
          {next !== null && `. There are more ${what}.`}
        </span>
        <button type="button" disabled={starts.length === 0} onClick={() => setStarts(starts.slice(0, -1))}>
          Previous {what}
        </button>
        <button
          type="button"
          disabled={next === null}
          onClick={() => next !== null && setStarts([...starts, next])}
        >
          Next {what}
        </button>
      </div>
    );
  return { after: starts.at(-1), buttons };
}
