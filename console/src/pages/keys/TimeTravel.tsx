import { useState } from "preact/hooks";

import { parsePositive, revisionProblem } from "../../model/numbers";
import { number } from "../../model/words";
import { move, type Place } from "./place";

interface TimeTravelProps {
  place: Place;
}

/** Says loudly that one looks at the past. */
export function TimeTravel({ place }: TimeTravelProps) {
  const [typed, setTyped] = useState<string | null>(null);
  if (place.at === 0) return null;
  const submit = (event: Event) => {
    event.preventDefault();
    const revision = parsePositive(typed ?? String(place.at));
    if (revision === null) return;
    setTyped(null);
    move(place, { at: revision });
  };
  return (
    <form class="past-banner" onSubmit={submit} aria-label="Past revision">
      <strong>You are viewing the store as it was at revision {number(place.at)}.</strong>
      <span role="status">{revisionProblem(typed ?? "") ?? "Nothing can be changed here."}</span>
      <label class="inline">
        Revision
        <input
          inputMode="numeric"
          size={9}
          value={typed ?? String(place.at)}
          onInput={(event) => setTyped(event.currentTarget.value)}
        />
      </label>
      <button type="submit">Go</button>
      <button type="button" class="primary" onClick={() => move(place, { at: 0 })}>
        Back to the current revision
      </button>
    </form>
  );
}
