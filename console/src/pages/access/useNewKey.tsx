import { useState } from "preact/hooks";

import { accessKeys, changeAccess, createAccessKey, type KeyWish, type NewKey } from "../../api/access";
import { useAction, useSession } from "../../app/hooks";
import { ErrorNotice } from "../../parts/notices";

/** Creates access keys. If a response is lost, `notice` offers to remove the key whose secret nobody saw. */
export function useNewKey() {
  const { connection } = useSession();
  const [lost, setLost] = useState<string[]>([]);
  const idsOf = async (user: string) => (await accessKeys(connection, undefined, user)).map(({ id }) => id);
  const create = async (wish: KeyWish): Promise<NewKey> => {
    const before = await idsOf(wish.user);
    try {
      return await createAccessKey(connection, wish);
    } catch (error) {
      const after = await idsOf(wish.user).catch(() => before);
      setLost([...lost, ...after.filter((id) => !before.includes(id))]);
      throw error;
    }
  };
  const forget = (removed: string) => setLost((ids) => ids.filter((id) => id !== removed));
  return { create, notice: lost.map((id) => <LostKey key={id} id={id} onRemoved={forget} />) };
}

function LostKey({ id, onRemoved }: { id: string; onRemoved: (id: string) => void }) {
  const { connection } = useSession();
  const action = useAction();
  const remove = async () => {
    await changeAccess(connection, { change: "remove-key", id });
    onRemoved(id);
  };
  return (
    <div class="notice warn" role="alert">
      <p>
        The access key <span class="mono">{id}</span> was created meanwhile, but its secret did not arrive
        here.
      </p>
      <button type="button" disabled={action.isBusy} onClick={() => void action.run(remove)}>
        Remove it
      </button>
      <ErrorNotice error={action.error} />
    </div>
  );
}
