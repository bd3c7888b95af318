import { useState } from "preact/hooks";

import type { Connection } from "../../api/connection";
import { putIfUnchanged, type Pair } from "../../api/keys";
import { grantLease } from "../../api/leases";
import { useAction, useSession } from "../../app/hooks";
import { parseSeconds } from "../../model/numbers";
import { Confirm } from "../../parts/Dialog";
import { TextField } from "../../parts/fields";
import { KeyName } from "../../parts/small";

interface TimeToLiveProps {
  pair: Pair;
  onDone: () => void;
  onClose: () => void;
}

/** Gives a key a new lease, or none. Its value stays. */
export function TimeToLive({ pair, onDone, onClose }: TimeToLiveProps) {
  const { connection } = useSession();
  const [seconds, setSeconds] = useState("");
  const action = useAction();
  const set = async () => {
    const lease = await leaseFor(connection, seconds);
    const swap = await putIfUnchanged(
      connection,
      { key: pair.key, value: pair.value, lease },
      pair.modRevision,
    );
    if (!swap.done) throw new Error("this key has changed since you read it; reload it");
    onDone();
  };
  return (
    <Confirm
      title="Time to live"
      verb={seconds === "" ? "Never expire" : "Set TTL"}
      isReady={isTimeToLive(seconds)}
      action={action}
      onConfirm={set}
      onClose={onClose}
    >
      <p>
        <KeyName name={pair.key} />
      </p>
      <TimeField value={seconds} onChange={setSeconds} />
    </Confirm>
  );
}

export function isTimeToLive(text: string): boolean {
  return text === "" || parseSeconds(text) !== null;
}

/** Grants a lease for what was typed; "0" = no expiry. */
export async function leaseFor(connection: Connection, text: string): Promise<string> {
  const seconds = parseSeconds(text);
  return seconds === null ? "0" : grantLease(connection, seconds);
}

interface TimeFieldProps {
  value: string;
  onChange: (value: string) => void;
}

export function TimeField({ value, onChange }: TimeFieldProps) {
  return (
    <TextField
      label="Time to live"
      problem={isTimeToLive(value) ? undefined : "Type seconds, or a time such as 60s, 5m, 2h or 1d."}
      value={value}
      onChange={onChange}
      placeholder="no expiry"
      hint="For example 60s or 2h. The key is deleted after this time, unless a program renews its lease."
    />
  );
}
