import { useState } from "preact/hooks";

import { deleteUnlessGrown, range } from "../../api/keys";
import { useAction, useDebounced, useLoad, useSession } from "../../app/hooks";
import type { Bytes } from "../../model/bytes";
import { parsePositive } from "../../model/numbers";
import { keysWithPrefix } from "../../model/ranges";
import { count, number } from "../../model/words";
import { Confirm } from "../../parts/Dialog";
import { KeyField, TextField } from "../../parts/fields";
import { ErrorNotice } from "../../parts/notices";
import type { Place } from "./place";

interface DeletePrefixProps {
  place: Place;
  onDone: () => void;
  onClose: () => void;
}

const TYPING_MS = 250;

/** Deletes what starts with a prefix, if it has no key beyond those whose count was typed. */
export function DeletePrefix({ place, onDone, onClose }: DeletePrefixProps) {
  const { connection } = useSession();
  const [prefix, setPrefix] = useState(place.folder);
  const [typed, setTyped] = useState("");
  const [round, setRound] = useState(0);
  const action = useAction();
  const keys = keysWithPrefix(prefix);
  const isTyping = useDebounced(prefix, TYPING_MS) !== prefix;
  const { value: found, error } = useLoad(
    (client, signal) => range(client, keys, { countOnly: true, signal }),
    [prefix, round],
    0,
    isTyping,
  );
  const amount = found?.count ?? 0;
  const changePrefix = (changed: Bytes) => {
    setPrefix(changed);
    setTyped("");
  };
  const remove = async () => {
    if (found !== null && (await deleteUnlessGrown(connection, keys, found.revision))) return onDone();
    setTyped("");
    setRound(round + 1);
    throw new Error(
      "keys were created here after they were counted, so nothing was deleted; confirm the new count",
    );
  };
  const isReady = parsePositive(typed) === amount;
  return (
    <Confirm
      title="Delete many keys"
      verb="Delete them"
      isDangerous
      isReady={isReady}
      action={action}
      onConfirm={remove}
      onClose={onClose}
    >
      <KeyField
        label="Delete every key that starts with"
        initial={place.folder}
        onChange={changePrefix}
        hasFocus
      />
      <ErrorNotice error={error} />
      <p role="status">
        <strong>
          {found === null
            ? "Counting…"
            : prefix === ""
              ? `All ${count(amount, "key")} of the store`
              : count(amount, "key")}
        </strong>
        {found !== null && amount > 0 && " will be deleted."}
      </p>
      {amount > 0 && (
        <TextField label={`Type ${number(amount)} to confirm`} value={typed} onChange={setTyped} />
      )}
    </Confirm>
  );
}
