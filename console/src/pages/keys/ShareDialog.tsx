import { useState } from "preact/hooks";

import { createAccessKey } from "../../api/access";
import { deriveSession } from "../../api/signer";
import { useAction, useSession } from "../../app/hooks";
import { nodeSeconds } from "../../app/session";
import { base64FromBytes, bytesFromText, readable, textFromBytes } from "../../model/bytes";
import { writeLink } from "../../model/fragment";
import { keysWithPrefix } from "../../model/ranges";
import { Confirm, Dialog } from "../../parts/Dialog";
import { Choice, TextField } from "../../parts/fields";
import { Command, Time } from "../../parts/small";
import type { Place } from "./place";

interface ShareDialogProps {
  place: Place;
  onClose: () => void;
}

const TIMES = [
  ["900", "15 minutes"],
  ["3600", "1 hour"],
  ["28800", "8 hours"],
  ["86400", "1 day"],
  ["604800", "1 week"],
] as const;

/** Makes a link that shows one prefix to whoever has it, until it ends. */
export function ShareDialog({ place, onClose }: ShareDialogProps) {
  const { connection, who } = useSession();
  const [prefix, setPrefix] = useState(textFromBytes(place.folder) ?? readable(place.folder));
  const [seconds, setSeconds] = useState<(typeof TIMES)[number][0]>("3600");
  const [made, setMade] = useState<{ link: string; ends: number } | null>(null);
  const action = useAction();
  const make = async () => {
    const bytes = bytesFromText(prefix);
    const ends = nodeSeconds() + Number(seconds);
    const key = await createAccessKey(connection, {
      user: who?.user ?? "root",
      endsInSeconds: Number(seconds),
      onlyReads: keysWithPrefix(bytes),
    });
    const shared = await deriveSession({ id: key.access_key_id, secret: key.secret_access_key }, ends);
    const fields = { ...shared, prefix: base64FromBytes(bytes), ends };
    setMade({ link: writeLink(`${location.origin}${location.pathname}`, fields), ends });
  };
  if (made !== null) {
    return (
      <Dialog title="Read-only link" onClose={onClose}>
        <div class="dialog-body">
          <p>
            Anyone with this link can read {prefix === "" ? "every key" : <span class="mono">{prefix}*</span>}{" "}
            until <Time at={new Date(made.ends * 1_000)} />. It is shown only once. To revoke it earlier,
            remove its access key under Access.
          </p>
          <Command text={made.link} what="the link" />
        </div>
      </Dialog>
    );
  }
  return (
    <Confirm
      title="Share a read-only link"
      verb="Create link"
      staysOpen
      action={action}
      onConfirm={make}
      onClose={onClose}
    >
      <TextField
        label="Shows every key that starts with"
        value={prefix}
        onChange={setPrefix}
        isMono
        hasFocus
      />
      <Choice label="Expires after" value={seconds} options={TIMES} onChange={setSeconds} />
    </Confirm>
  );
}
