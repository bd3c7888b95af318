import { getPair, type Pair } from "../../api/keys";
import { useLoad } from "../../app/hooks";
import { NO_BYTES } from "../../model/bytes";
import { number } from "../../model/words";
import { ErrorNotice } from "../../parts/notices";
import { SaveDialog } from "./SaveDialog";

interface RestoreDialogProps {
  version: Pair;
  onRestored: () => void;
  onClose: () => void;
}

/** Stores an earlier value again, over the one that the dialog shows. */
export function RestoreDialog({ version, onRestored, onClose }: RestoreDialogProps) {
  const {
    value: base,
    error,
    reload,
  } = useLoad(
    async (connection, signal) =>
      (await getPair(connection, version.key, 0, signal)) ?? { ...version, value: NO_BYTES, modRevision: 0 },
    [version],
  );
  /** The dialog stays, and shows the difference to what is there now. */
  const retry = () => {
    reload();
    throw new Error("another client changed this key in the meantime; compare again, then save");
  };
  if (base === null) return <ErrorNotice error={error} onRetry={reload} />;
  return (
    <SaveDialog
      title={`Restore the value of revision ${number(version.modRevision)}`}
      base={base}
      value={version.value}
      onSaved={onRestored}
      onConflict={retry}
      onClose={onClose}
    />
  );
}
