import { putIfUnchanged, type Pair } from "../../api/keys";
import { useAction, useSession } from "../../app/hooks";
import type { Bytes } from "../../model/bytes";
import { languageOf, sharedFormat, shownAs } from "../../model/values";
import { Code } from "../../parts/Code";
import { Confirm } from "../../parts/Dialog";
import { KeyName } from "../../parts/small";

interface SaveDialogProps {
  /** What is replaced. Its revision is 0 when the key is not there any more. */
  base: Pair;
  value: Bytes;
  title?: string;
  onSaved: () => void;
  /** Somebody else was faster; null = by deleting the key. What it throws is shown. */
  onConflict: (theirs: Pair | null) => void;
  onClose: () => void;
}

/** Shows what a write changes before it is made. */
export function SaveDialog({
  base,
  value,
  title = "Save this change",
  onSaved,
  onConflict,
  onClose,
}: SaveDialogProps) {
  const { connection } = useSession();
  const action = useAction();
  const save = async () => {
    const swap = await putIfUnchanged(connection, { key: base.key, value }, base.modRevision);
    if (swap.done) onSaved();
    else onConflict(swap.theirs);
  };
  const format = sharedFormat(base.key, [base.value, value], "text");
  return (
    <Confirm title={title} verb="Save" isWide action={action} onConfirm={save} onClose={onClose}>
      <p>
        <KeyName name={base.key} />
      </p>
      {base.modRevision === 0 && base.lease !== "0" && (
        <p class="notice warn">
          This key had a lease, and is stored without it. It will never expire; a lock would be held for ever.
        </p>
      )}
      <Code
        text={shownAs(format, value)}
        before={shownAs(format, base.value)}
        language={languageOf(format)}
        label="What changes"
      />
    </Confirm>
  );
}
