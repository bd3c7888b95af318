import { useState } from "preact/hooks";

import { deriveSession } from "../../api/signer";
import { useAction, useSession } from "../../app/hooks";
import { nodeSeconds } from "../../app/session";
import { base64FromBytes } from "../../model/bytes";
import { writeLink } from "../../model/fragment";
import { keysWithPrefix, rangeInWords } from "../../model/ranges";
import { Confirm, Dialog } from "../../parts/Dialog";
import { Choice, KeyField } from "../../parts/fields";
import { Command, Time } from "../../parts/small";
import { useNewKey } from "../access/useNewKey";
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
  const { who } = useSession();
  const newKey = useNewKey();
  const [prefix, setPrefix] = useState(place.folder);
  const [seconds, setSeconds] = useState<(typeof TIMES)[number][0]>("3600");
  const [made, setMade] = useState<{ link: string; ends: number; keyId: string } | null>(null);
  const action = useAction();
  const make = async () => {
    const ends = nodeSeconds() + Number(seconds);
    const key = await newKey.create({
      user: who?.user ?? "root",
      endsInSeconds: Number(seconds),
      onlyReads: keysWithPrefix(prefix),
    });
    const shared = await deriveSession({ id: key.access_key_id, secret: key.secret_access_key }, ends);
    const fields = { ...shared, prefix: base64FromBytes(prefix), ends };
    setMade({
      link: writeLink(`${location.origin}${location.pathname}`, fields),
      ends,
      keyId: key.access_key_id,
    });
  };
  const shown = <span class="mono">{rangeInWords(keysWithPrefix(prefix))}</span>;
  if (made !== null) {
    return (
      <Dialog title="Read-only link" onClose={onClose}>
        <div class="dialog-body">
          <p>
            Anyone with this link can read {shown} until <Time at={new Date(made.ends * 1_000)} />. It is
            shown only once. To revoke it earlier, remove the access key{" "}
            <span class="mono">{made.keyId}</span> under Access.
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
      <KeyField
        label="Shows every key that starts with"
        initial={place.folder}
        onChange={setPrefix}
        hasFocus
      />
      <Choice label="Expires after" value={seconds} options={TIMES} onChange={setSeconds} />
      <p>Anyone with the link will be able to read {shown}.</p>
      {newKey.notice}
    </Confirm>
  );
}
