import { useSession } from "../../app/hooks";
import { prefixOf, rangeInWords, type Permission } from "../../model/ranges";
import { Empty } from "../../parts/notices";
import { linkFrom, type Place } from "./place";

/** For whoever may not read this folder: where there is something to read. */
export function Granted({ place }: { place: Place }) {
  const { who } = useSession();
  const readableRanges = (who?.permissions ?? []).filter(({ permission }) => permission !== "write");
  return (
    <section class="listing" aria-label="What you may read">
      {readableRanges.length === 0 ? (
        <Empty title="You may not read any keys">
          <p>Ask an administrator for a role with read permission.</p>
        </Empty>
      ) : (
        <div class="granted">
          <p>You may not read this folder. You have access to:</p>
          <ul>
            {readableRanges.map((range) => (
              <li key={`${range.key} ${range.end}`}>
                <a href={linkOf(place, range)} class="mono">
                  {rangeInWords(range)}
                </a>
              </li>
            ))}
          </ul>
        </div>
      )}
    </section>
  );
}

function linkOf(place: Place, range: Permission): string {
  const prefix = prefixOf(range);
  if (prefix !== null) return linkFrom(place, { folder: prefix, key: null });
  return linkFrom(place, { key: range.key, view: "value" });
}
