import { useState } from "preact/hooks";

import { useSession } from "../../app/hooks";
import { linkTo } from "../../app/route";
import { isRoot } from "../../app/session";
import { parsePositive, revisionProblem } from "../../model/numbers";
import { number } from "../../model/words";
import { Dialog } from "../../parts/Dialog";
import { TextField } from "../../parts/fields";
import type { Place } from "./place";

interface ChooseRevisionsProps {
  place: Place;
  /** The newest revision that is known. */
  newest: number;
  onChoose: (change: Partial<Pick<Place, "at" | "compared" | "key">>) => void;
  onClose: () => void;
}

/** Leads into the past: the whole store at a revision, or what changed between two. */
export function ChooseRevisions({ place, newest, onChoose, onClose }: ChooseRevisionsProps) {
  const session = useSession();
  const [at, setAt] = useState("");
  const [from, setFrom] = useState("");
  const [to, setTo] = useState(String(place.at || newest));
  const choose = (change: Parameters<typeof onChoose>[0] | null) => (event: Event) => {
    event.preventDefault();
    if (change === null) return;
    onChoose(change);
    onClose();
  };
  const [past, first, last] = [parsePositive(at), parsePositive(from), parsePositive(to)];
  const compared = first === null || last === null || first >= last ? null : { from: first, to: last };
  const isReversed = first !== null && last !== null && first >= last;
  return (
    <Dialog title="Revisions" onClose={onClose}>
      <div class="dialog-body">
        <p class="faint">
          Each change creates a revision; the newest is {number(newest)}. By default, the cluster keeps those
          of the last hour, and more if there were few.
          {isRoot(session) && (
            <>
              {" "}
              <a href={linkTo("audit")}>Audit</a> shows when each was created, and by whom.
            </>
          )}
        </p>
        <form class="panel" onSubmit={choose(past === null ? null : { at: past, compared: null })}>
          <h3>See the store as it was</h3>
          <TextField label="At revision" value={at} onChange={setAt} problem={revisionProblem(at)} hasFocus />
          <button class="primary" disabled={past === null}>
            View revision
          </button>
        </form>
        <form class="panel" onSubmit={choose(compared === null ? null : { compared, key: null })}>
          <h3>See what changed in this folder</h3>
          <div class="pair">
            <TextField
              label="From revision"
              value={from}
              onChange={setFrom}
              problem={revisionProblem(from)}
            />
            <TextField
              label="To revision"
              value={to}
              onChange={setTo}
              problem={isReversed ? "It must be later than the first." : revisionProblem(to)}
            />
          </div>
          <button class="primary" disabled={compared === null}>
            Compare
          </button>
        </form>
      </div>
    </Dialog>
  );
}
