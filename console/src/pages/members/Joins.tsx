import type { Join } from "../../api/cluster";
import { STEPS, hasEnded, joinInWords, shareSent, stepOf } from "../../model/joins";
import { duration } from "../../model/words";
import { Badge } from "../../parts/small";
import type { Wish } from "./ChangeDialog";

interface JoinsProps {
  joins: Join[];
  canChange: boolean;
  onWish: (wish: Wish) => void;
}

const ENDED_SHOWN = 5;

/** The joins that are under way, and the last ones that have ended. */
export function Joins({ joins, canChange, onWish }: JoinsProps) {
  const open = joins.filter((join) => !hasEnded(join));
  const ended = joins.filter(hasEnded).slice(-ENDED_SHOWN).reverse();
  if (joins.length === 0) return null;
  return (
    <section>
      <h2>Joins</h2>
      {open.map((join) => (
        <OpenJoin key={join.join_id} join={join} canChange={canChange} onWish={onWish} />
      ))}
      <ul class="ended">
        {ended.map((join) => (
          <li key={join.join_id}>
            <Badge tone={join.phase === "joined" ? "good" : "warn"}>{join.phase}</Badge>{" "}
            <strong>{nameOf(join)}</strong> <span class="faint">{joinInWords(join)}</span>
          </li>
        ))}
      </ul>
    </section>
  );
}

function nameOf(join: Join): string {
  return join.name === "" ? join.peer_addr : join.name;
}

function OpenJoin({ join, canChange, onWish }: { join: Join } & Omit<JoinsProps, "joins">) {
  const now = stepOf(join);
  const percent = Math.round(shareSent(join) * 100);
  const node = join.name === "" ? String(join.id) : join.name;
  return (
    <article class="panel join">
      <header class="section-head">
        <h3>
          {nameOf(join)} {join.name !== "" && <span class="faint small">{join.peer_addr}</span>}
        </h3>
        <span class="faint small">{duration(join.elapsed_ms / 1_000)}</span>
      </header>
      {join.phase !== "expected" && (
        <>
          <ol class="steps">
            {STEPS.map(([phase, title], index) => (
              <li
                key={phase}
                class={index < now ? "done" : index === now ? "now" : undefined}
                aria-current={index === now ? "step" : undefined}
              >
                {title}
              </li>
            ))}
          </ol>
          <progress max={100} value={percent} aria-label={`Snapshot for ${nameOf(join)}`} />
        </>
      )}
      <p class="small">{joinInWords(join)}</p>
      {canChange && (
        <div class="value-bar">
          {join.phase === "waiting" && (
            <button
              type="button"
              class="primary"
              onClick={() => onWish({ kind: "add", id: join.id, name: node })}
            >
              Add it
            </button>
          )}
          <button type="button" onClick={() => onWish({ kind: "cancel", id: join.id, name: node })}>
            Cancel the join
          </button>
        </div>
      )}
    </article>
  );
}
