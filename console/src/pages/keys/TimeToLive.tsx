import { useState } from "preact/hooks";

import { putIfUnchanged, type Pair } from "../../api/keys";
import { grantLease } from "../../api/leases";
import { useAction, useSession } from "../../app/hooks";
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
    const lease = seconds === "" ? "0" : await grantLease(connection, Number(seconds));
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
  return text === "" || /^[1-9]\d*$/.test(text);
}

interface TimeFieldProps {
  value: string;
  onChange: (value: string) => void;
}

export function TimeField({ value, onChange }: TimeFieldProps) {
  return (
    <TextField
      label="Time to live in seconds"
      value={value}
      onChange={onChange}
      placeholder="no expiry"
      hint="The key is deleted after this time, unless a program renews its lease."
    />
  );
}
