import { useState } from "preact/hooks";

import { putIfUnchanged } from "../../api/keys";
import { grantLease } from "../../api/leases";
import { useAction, useSession } from "../../app/hooks";
import { bytesFromText, readable, textFromBytes } from "../../model/bytes";
import { Confirm } from "../../parts/Dialog";
import { TextField } from "../../parts/fields";
import { TimeField, isTimeToLive } from "./TimeToLive";
import { move, type Place } from "./place";

interface NewKeyProps {
  place: Place;
  onCreated: () => void;
  onClose: () => void;
}

export function NewKey({ place, onCreated, onClose }: NewKeyProps) {
  const { connection } = useSession();
  const [name, setName] = useState(textFromBytes(place.folder) ?? "");
  const [value, setValue] = useState("");
  const [seconds, setSeconds] = useState("");
  const action = useAction();
  const create = async () => {
    const key = bytesFromText(name);
    const lease = seconds === "" ? "0" : await grantLease(connection, Number(seconds));
    const swap = await putIfUnchanged(connection, { key, value: bytesFromText(value), lease }, 0);
    if (!swap.done) throw new Error("this key already exists; open it to change its value");
    onCreated();
    move(place, { key, view: "value" });
  };
  return (
    <Confirm
      title="New key"
      verb="Create"
      isReady={name !== "" && isTimeToLive(seconds)}
      action={action}
      onConfirm={create}
      onClose={onClose}
    >
      <TextField
        label="Key"
        value={name}
        onChange={setName}
        isMono
        isRequired
        hasFocus
        hint={
          place.separator === ""
            ? undefined
            : `Folders are derived from key names: a${readable(place.separator)}b appears as b in the folder a.`
        }
      />
      <div class="field">
        <label for="new-value">Value</label>
        <textarea
          id="new-value"
          class="mono"
          rows={8}
          spellcheck={false}
          value={value}
          onInput={(event) => setValue(event.currentTarget.value)}
        />
      </div>
      <TimeField value={seconds} onChange={setSeconds} />
    </Confirm>
  );
}
