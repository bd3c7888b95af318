import { useState } from "preact/hooks";

import { scanSizes } from "../../api/scan";
import { useLoad, useSession } from "../../app/hooks";
import { may, partsToRead } from "../../app/session";
import { bytesFromText, readable } from "../../model/bytes";
import { keysWithPrefix } from "../../model/ranges";
import { Tally } from "../../model/usage";
import { count, number, size } from "../../model/words";
import { Dialog } from "../../parts/Dialog";
import { ErrorNotice } from "../../parts/notices";
import { linkFrom, type Place } from "./place";

const ROWS_MAX = 200;

/** The largest prefixes in the folder. A link leads into one, and the dialog follows. */
export function SizeDialog({ place, onClose }: { place: Place; onClose: () => void }) {
  const session = useSession();
  const [read, setRead] = useState(0);
  const keys = keysWithPrefix(place.folder);
  const { value, error, reload } = useLoad(
    async (connection, signal) => {
      const tally = new Tally(place.folder, place.separator || bytesFromText("/"), ROWS_MAX);
      const parts = partsToRead(session, keys);
      if (parts.length === 0) throw new Error("you may not read any key here");
      let revision = place.at;
      setRead(0);
      for await (const page of scanSizes(connection, { parts, revision, signal })) {
        for (const { name, bytes } of page.keys) tally.add(name, bytes);
        revision = page.revision;
        setRead(tally.total.keys);
      }
      return { tally, revision };
    },
    [place.folder, place.at],
  );
  return (
    <Dialog title={`Size of ${readable(place.folder) || "all keys"}`} onClose={onClose} isWide>
      <div class="dialog-body">
        <ErrorNotice error={error} onRetry={reload} />
        {value === null && error === null && <p role="status">{count(read, "key")} read…</p>}
        {value !== null && (
          <p role="status">
            {size(value.tally.total.bytes)} in {count(value.tally.total.keys, "key")} at revision{" "}
            {number(value.revision)}, without history.
            {!may(session, "read", keys) && " Only the keys that you may read are included."}
            {value.tally.prefixes > ROWS_MAX &&
              ` These are the ${ROWS_MAX} largest of ${number(value.tally.prefixes)} prefixes.`}
          </p>
        )}
        {value !== null && value.tally.prefixes > 0 && <Rows place={place} tally={value.tally} />}
      </div>
    </Dialog>
  );
}

function Rows({ place, tally }: { place: Place; tally: Tally }) {
  return (
    <table class="found">
      <thead>
        <tr>
          <th>Prefix</th>
          <th class="right">Keys</th>
          <th class="right">Size</th>
        </tr>
      </thead>
      <tbody>
        {tally.largest().map(({ prefix, keys, bytes }) => (
          <tr key={prefix}>
            <td>
              <a class="mono" href={linkFrom(place, { folder: prefix, key: null })}>
                {readable(prefix)}
              </a>
            </td>
            <td class="right">{number(keys)}</td>
            <td class="right">{size(bytes)}</td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}
