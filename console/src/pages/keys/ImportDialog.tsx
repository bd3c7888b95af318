import { useState } from "preact/hooks";

import { OPERATIONS_MAX, getRanges, putPairs } from "../../api/keys";
import type { Connection } from "../../api/connection";
import { useAction, useSession } from "../../app/hooks";
import { oneKey } from "../../model/ranges";
import { batches, readLines, type ImportedFile, type ImportedPair } from "../../model/transfer";
import { count, number, size } from "../../model/words";
import { Confirm } from "../../parts/Dialog";
import { Check } from "../../parts/fields";
import { KeyName } from "../../parts/small";

interface ImportDialogProps {
  onDone: () => void;
  onClose: () => void;
}

/** Below what a request may have (1.5 MiB). */
const BATCH_BYTES_MAX = 1024 * 1024;
const FILE_BYTES_MAX = 256 * 1024 * 1024;
const NAMES_SHOWN = 5;

interface Plan {
  created: ImportedPair[];
  changed: ImportedPair[];
  same: number;
  leased: number;
}

/** Stores the pairs of a file, after it has said which ones it creates and which it changes. */
export function ImportDialog({ onDone, onClose }: ImportDialogProps) {
  const { connection } = useSession();
  const [plan, setPlan] = useState<Plan | null>(null);
  const [overwrites, setOverwrites] = useState(false);
  const [stored, setStored] = useState(0);
  const action = useAction();
  const pairs = plan === null ? [] : [...plan.created, ...(overwrites ? plan.changed : [])];
  const choose = async (file: File | undefined) => {
    setPlan(null);
    if (file === undefined) return;
    if (file.size > FILE_BYTES_MAX) {
      throw new Error(
        `the file is larger than ${size(FILE_BYTES_MAX)}; use “chainfire import” on the command line`,
      );
    }
    setPlan(await planOf(connection, readLines(await file.text())));
  };
  const store = async () => {
    let done = 0;
    for (const batch of batches(pairs, OPERATIONS_MAX, BATCH_BYTES_MAX)) {
      await putPairs(connection, batch);
      done += batch.length;
      setStored(done);
    }
    onDone();
  };
  return (
    <Confirm
      title="Import"
      verb={pairs.length === 0 ? "Store" : `Store ${count(pairs.length, "key")}`}
      isReady={pairs.length > 0}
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
          onChange={(event) => void action.run(() => choose(event.currentTarget.files?.[0]))}
        />
        <p class="hint">“Export” and “chainfire export” write such files.</p>
      </div>
      {plan !== null && <PlanInWords plan={plan} />}
      {plan !== null && plan.changed.length > 0 && (
        <Check
          label="Replace the values of keys that exist"
          isChecked={overwrites}
          onChange={setOverwrites}
        />
      )}
      {action.isBusy && stored > 0 && <p role="status">{count(stored, "key")} stored…</p>}
    </Confirm>
  );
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

async function planOf(connection: Connection, { pairs, leased }: ImportedFile): Promise<Plan> {
  const plan: Plan = { created: [], changed: [], same: 0, leased };
  for (const batch of batches(pairs, OPERATIONS_MAX, BATCH_BYTES_MAX)) {
    const there = await getRanges(
      connection,
      batch.map(({ key }) => oneKey(key)),
      1,
    );
    for (const [index, pair] of batch.entries()) {
      const known = there[index]?.[0];
      if (known === undefined) plan.created.push(pair);
      else if (known.value === pair.value) plan.same += 1;
      else plan.changed.push(pair);
    }
  }
  return plan;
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
