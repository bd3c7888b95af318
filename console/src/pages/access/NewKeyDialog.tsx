import { useState } from "preact/hooks";

import type { NewKey } from "../../api/access";
import { useAction } from "../../app/hooks";
import { Confirm, Dialog } from "../../parts/Dialog";
import { Choice, TextField } from "../../parts/fields";
import { Command } from "../../parts/small";
import { useNewKey } from "./useNewKey";

interface NewKeyDialogProps {
  user: string;
  onChanged: () => void;
  onClose: () => void;
}

const DAY = 86_400;
const TIMES = [
  ["0", "Never"],
  [String(DAY), "After a day"],
  [String(30 * DAY), "After 30 days"],
  [String(90 * DAY), "After 90 days"],
  [String(365 * DAY), "After a year"],
] as const;

/** Makes an access key and shows its secret, this once. */
export function NewKeyDialog({ user, onChanged, onClose }: NewKeyDialogProps) {
  const newKey = useNewKey();
  const [seconds, setSeconds] = useState<string>("0");
  const [networks, setNetworks] = useState("");
  const [made, setMade] = useState<NewKey | null>(null);
  const action = useAction();
  const make = async () => {
    const named = networks.split(/[\s,]+/).filter((network) => network !== "");
    const wish = {
      user,
      ...(seconds === "0" ? {} : { endsInSeconds: Number(seconds) }),
      ...(named.length === 0 ? {} : { networks: named }),
    };
    setMade(await newKey.create(wish));
    onChanged();
  };
  if (made !== null) return <Made made={made} onClose={onClose} />;
  return (
    <Confirm
      title={`New access key for ${user}`}
      verb="Create access key"
      staysOpen
      action={action}
      onConfirm={make}
      onClose={onClose}
    >
      <p>
        A user can have at most two access keys, not counting temporary ones. To rotate, create the second
        one, switch all clients to it, then disable and remove the first.
      </p>
      <Choice label="Expires" value={seconds} options={TIMES} onChange={setSeconds} />
      <TextField
        label="Accepted from these networks"
        value={networks}
        onChange={setNetworks}
        placeholder="everywhere"
        hint="For example 10.1.0.0/16. Separate several with commas."
        isMono
      />
      {newKey.notice}
    </Confirm>
  );
}

function Made({ made, onClose }: { made: NewKey; onClose: () => void }) {
  const file = [
    `access_key_id = "${made.access_key_id}"`,
    `secret_access_key = "${made.secret_access_key}"`,
    `cluster_name = "${made.cluster_name}"`,
  ].join("\n");
  return (
    <Dialog title={`New access key of ${made.user}`} onClose={onClose}>
      <div class="dialog-body">
        <p>
          <strong>The secret is shown only once.</strong> Save these lines as a file that only its user can
          read, and pass the file with <code>--credentials</code>.
        </p>
        <Command text={file} what="the new access key" />
      </div>
    </Dialog>
  );
}
