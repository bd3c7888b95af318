import { useState } from "preact/hooks";

import { pages } from "../../api/keys";
import { useAction, useSession } from "../../app/hooks";
import { keysWithPrefix } from "../../model/ranges";
import { lineOf } from "../../model/transfer";
import { count, size } from "../../model/words";
import { Confirm } from "../../parts/Dialog";
import { KeyField } from "../../parts/fields";
import { download } from "../../parts/small";
import type { Place } from "./place";

interface ExportDialogProps {
  place: Place;
  onClose: () => void;
}

const PAGE_PAIRS = 500;
/** What a page may hold in memory. */
const CHARACTERS_MAX = 256 * 1024 * 1024;

export function ExportDialog({ place, onClose }: ExportDialogProps) {
  const { connection } = useSession();
  const [prefix, setPrefix] = useState(place.folder);
  const [read, setRead] = useState(0);
  const action = useAction();
  const write = async (signal: AbortSignal) => {
    const texts: string[] = [];
    let characters = 0;
    let pairs = 0;
    const range = keysWithPrefix(prefix);
    for await (const page of pages(connection, range, { revision: place.at, limit: PAGE_PAIRS, signal })) {
      const text = page.pairs.map(lineOf).join("");
      texts.push(text);
      characters += text.length;
      pairs += page.pairs.length;
      setRead(pairs);
      if (characters > CHARACTERS_MAX) {
        throw new Error(
          `this is more than ${size(CHARACTERS_MAX)}; use “chainfire export” on the command line`,
        );
      }
    }
    if (pairs === 0) throw new Error("no key starts with this prefix");
    download("chainfire-export.jsonl", texts, "application/x-ndjson");
  };
  return (
    <Confirm title="Export" verb="Export" canStop action={action} onConfirm={write} onClose={onClose}>
      <KeyField label="Every key that starts with" initial={place.folder} onChange={setPrefix} hasFocus />
      <p class="hint">
        The file has a line of JSON for each key, all read at the same revision. “chainfire import” reads it
        too.
      </p>
      {action.isBusy && <p role="status">{count(read, "key")} read…</p>}
    </Confirm>
  );
}
