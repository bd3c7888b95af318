import { useState } from "preact/hooks";

import { differing, putEachIfUnchanged, type Replacement } from "../../api/keys";
import { useAction, useSession } from "../../app/hooks";
import type { Session } from "../../app/session";
import { batches, readLines, type ImportedPair } from "../../model/transfer";
import { count, number, size } from "../../model/words";
import { Confirm } from "../../parts/Dialog";
import { Check } from "../../parts/fields";
import { KeyName } from "../../parts/small";

interface ImportDialogProps {
  onDone: () => void;
  onClose: () => void;
}

const FILE_BYTES_MAX = 256 * 1024 * 1024;
const NAMES_SHOWN = 5;

interface Plan {
  created: Replacement[];
  changed: Replacement[];
  same: number;
  leased: number;
}

interface Progress {
  /** How many pairs were stored or skipped. */
  done: number;
  /** Another client has written these keys since the preview. */
  skipped: ImportedPair[];
  /** How many pairs were sent without a response so far. */
  unconfirmed: number;
}

const NOT_BEGUN: Progress = { done: 0, skipped: [], unconfirmed: 0 };

/** Stores the pairs of a file. Each key is written only if it is as the preview found it. */
export function ImportDialog({ onDone, onClose }: ImportDialogProps) {
  const session = useSession();
  const [plan, setPlan] = useState<Plan | null>(null);
  const [overwrites, setOverwrites] = useState(false);
  const [progress, setProgress] = useState(NOT_BEGUN);
  const action = useAction();
  const pairs = plan === null ? [] : [...plan.created, ...(overwrites ? plan.changed : [])];
  const left = pairs.length - progress.done;
  const choose = (file: File | undefined) =>
    action.run(async (signal) => {
      setPlan(null);
      setProgress(NOT_BEGUN);
      if (file !== undefined) setPlan(await planOf(session, file, signal));
    });
  const store = async (signal: AbortSignal) => {
    let { done, skipped } = progress;
    try {
      for (const batch of batches(pairs.slice(done), session.cluster.limits)) {
        signal.throwIfAborted();
        setProgress({ done, skipped, unconfirmed: batch.length });
        skipped = skipped.concat(await putEachIfUnchanged(session.connection, batch));
        done += batch.length;
        setProgress({ done, skipped, unconfirmed: 0 });
      }
    } finally {
      onDone();
    }
  };
  return (
    <Confirm
      title="Import"
      verb={left === 0 ? "Store" : `Store ${count(left, "key")}`}
      isReady={left > 0}
      staysOpen
      canStop
      action={action}
      onConfirm={store}
      onClose={onClose}
    >
      <div class="field">
        <label for="import-file">File with a line of JSON for each key</label>
        <input
          id="import-file"
          type="file"
          accept=".jsonl,.ndjson,.json,.txt"
          disabled={action.isBusy}
          onChange={(event) => void choose(event.currentTarget.files?.[0])}
        />
        <p class="hint">“Export” and “chainfire export” write such files.</p>
      </div>
      {plan !== null && <PlanInWords plan={plan} />}
      {plan !== null && plan.changed.length > 0 && progress === NOT_BEGUN && (
        <Check
          label="Replace the values of keys that exist"
          isChecked={overwrites}
          onChange={setOverwrites}
        />
      )}
      {progress !== NOT_BEGUN && (
        <ProgressInWords progress={progress} total={pairs.length} isBusy={action.isBusy} />
      )}
    </Confirm>
  );
}

async function planOf({ connection, cluster }: Session, file: File, signal: AbortSignal): Promise<Plan> {
  if (file.size > FILE_BYTES_MAX) {
    throw new Error(
      `the file is larger than ${size(FILE_BYTES_MAX)}; use “chainfire import” on the command line`,
    );
  }
  const { pairs, leased } = readLines(await file.text(), cluster.limits);
  const different: Replacement[] = [];
  for (const batch of batches(pairs, cluster.limits)) {
    different.push(...(await differing(connection, batch, signal)));
  }
  return {
    created: different.filter(({ modRevision }) => modRevision === 0),
    changed: different.filter(({ modRevision }) => modRevision !== 0),
    same: pairs.length - different.length,
    leased,
  };
}

function PlanInWords({ plan }: { plan: Plan }) {
  return (
    <div role="status">
      <p>
        {count(plan.created.length, "new key")}, {count(plan.changed.length, "key")} with a different value,{" "}
        {number(plan.same)} unchanged.
      </p>
      {plan.leased > 0 && <p>Skipped: {count(plan.leased, "key")} that had a lease, such as locks.</p>}
      <Names title="New" pairs={plan.created} />
      <Names title="Different value" pairs={plan.changed} />
    </div>
  );
}

interface ProgressProps {
  progress: Progress;
  total: number;
  isBusy: boolean;
}

function ProgressInWords({ progress: { done, skipped, unconfirmed }, total, isBusy }: ProgressProps) {
  return (
    <div role="status">
      <p>
        <strong>
          {isBusy ? "So far" : done === total ? "Finished" : "Stopped"}: {number(done - skipped.length)} of{" "}
          {count(total, "key")} stored.
        </strong>
        {!isBusy && unconfirmed > 0 && ` The node has not confirmed the next ${count(unconfirmed, "key")}.`}
      </p>
      <Names title="Not stored, because another client wrote them after the preview" pairs={skipped} />
    </div>
  );
}

function Names({ title, pairs }: { title: string; pairs: ImportedPair[] }) {
  if (pairs.length === 0) return null;
  return (
    <p class="names">
      <span class="faint">{title}: </span>
      {pairs.slice(0, NAMES_SHOWN).map(({ key }) => (
        <KeyName key={key} name={key} />
      ))}
      {pairs.length > NAMES_SHOWN && <span class="faint">and {number(pairs.length - NAMES_SHOWN)} more</span>}
    </p>
  );
}
