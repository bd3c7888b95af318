import { useRef, useState } from "preact/hooks";

import { deleteIfUnchanged, getPair, type Pair } from "../../api/keys";
import type { Change } from "../../api/watch";
import { useAction, useLoad, useSession } from "../../app/hooks";
import { may } from "../../app/session";
import { useShortcuts } from "../../app/shortcuts";
import { arrayFromBytes, readable, textFromBytes, type Bytes } from "../../model/bytes";
import { oneKey } from "../../model/ranges";
import { number, size } from "../../model/words";
import { Confirm } from "../../parts/Dialog";
import { Menu } from "../../parts/Menu";
import { Empty, ErrorNotice, Loading } from "../../parts/notices";
import { Copy, KeyName, download } from "../../parts/small";
import { History } from "./History";
import { LeaseLine } from "./LeaseLine";
import { TimeToLive } from "./TimeToLive";
import { ValueEditor } from "./ValueEditor";
import { ValueView } from "./ValueView";
import { linkFrom, move, type Place } from "./place";

interface KeyPaneProps {
  place: Place;
  name: Bytes;
  /** What was written to it since the list was read. */
  change: Change | null;
  onChanged: () => void;
}

/** One key: its value, its history, and what can be done with it. */
export function KeyPane({ place, name, change, onChanged }: KeyPaneProps) {
  const session = useSession();
  const { value, error, reload } = useLoad(
    async (connection, signal) => ({ pair: await getPair(connection, name, place.at, signal) }),
    [name, place.at],
  );
  const canWrite = place.at === 0 && may(session, "write", oneKey(name));
  useShortcuts({ h: () => move(place, { view: place.view === "history" ? "value" : "history" }) });
  const pane = useRef<HTMLElement>(null);
  const changed = () => {
    // What had the focus is gone, and the next Tab is to go on from here.
    pane.current?.focus({ preventScroll: true });
    reload();
    onChanged();
  };
  return (
    <section class="pane" aria-labelledby="key-name" ref={pane} tabIndex={-1}>
      <Head place={place} name={name} />
      <ErrorNotice error={error} onRetry={reload} />
      {value === null && error === null && <Loading what="the key" />}
      {value !== null && place.view === "history" && (
        <History name={name} current={value.pair} place={place} canWrite={canWrite} onChanged={changed} />
      )}
      {value !== null && place.view === "value" && value.pair === null && <Missing place={place} />}
      {value !== null && place.view === "value" && value.pair !== null && (
        <Current
          pair={value.pair}
          canWrite={canWrite}
          change={change}
          onReload={reload}
          onChanged={changed}
        />
      )}
    </section>
  );
}

function Head({ place, name }: { place: Place; name: Bytes }) {
  const views = [
    ["value", "Value"],
    ["history", "History"],
  ] as const;
  return (
    <>
      <header class="pane-head">
        <a class="back" href={linkFrom(place, { key: null, view: "value" })} aria-label="Close this key">
          ✕
        </a>
        <h2 id="key-name">
          <KeyName name={name} />
        </h2>
        <Copy text={textFromBytes(name) ?? readable(name)} what="the key's name" />
      </header>
      <nav class="tabs" aria-label="Parts of the key">
        {views.map(([view, title]) => (
          <a
            key={view}
            href={linkFrom(place, { view })}
            aria-current={place.view === view ? "page" : undefined}
          >
            {title}
          </a>
        ))}
      </nav>
    </>
  );
}

interface CurrentProps {
  pair: Pair;
  canWrite: boolean;
  change: Change | null;
  onReload: () => void;
  onChanged: () => void;
}

/** The value as it is, or as it is being edited. */
function Current({ pair, canWrite, change, onReload, onChanged }: CurrentProps) {
  const [open, setOpen] = useState<"editor" | "deletion" | "time" | null>(null);
  const close = () => setOpen(null);
  const changed = () => {
    close();
    onChanged();
  };
  useShortcuts({ e: () => canWrite && setOpen("editor") });
  if (open === "editor") return <ValueEditor pair={pair} onSaved={changed} onClose={close} />;
  const save = () => download(fileName(pair.key), [arrayFromBytes(pair.value)], "application/octet-stream");
  return (
    <>
      <ChangedNotice change={change} pair={pair} onShow={onReload} />
      <Facts pair={pair} />
      <ValueView key={pair.modRevision} pair={pair}>
        {canWrite && (
          <button type="button" class="primary" onClick={() => setOpen("editor")}>
            Edit
          </button>
        )}
        <Menu label="More for this key">
          <button type="button" onClick={save}>
            Download
          </button>
          {canWrite && (
            <>
              <button type="button" onClick={() => setOpen("time")}>
                Time to live…
              </button>
              <button type="button" onClick={() => setOpen("deletion")}>
                Delete…
              </button>
            </>
          )}
        </Menu>
      </ValueView>
      {open === "time" && <TimeToLive pair={pair} onDone={changed} onClose={close} />}
      {open === "deletion" && <DeleteKey pair={pair} onDone={changed} onClose={close} />}
    </>
  );
}

function fileName(name: Bytes): string {
  return (
    readable(name)
      .split("/")
      .findLast((part) => part !== "") ?? "value"
  );
}

function Facts({ pair }: { pair: Pair }) {
  return (
    <p class="facts faint">
      <span>{size(pair.value.length)}</span>
      <span>changed at revision {number(pair.modRevision)}</span>
      <span>
        {pair.version === 1
          ? "written once"
          : `created at ${number(pair.createRevision)}, written ${number(pair.version)} times`}
      </span>
      {pair.lease !== "0" && <LeaseLine id={pair.lease} />}
    </p>
  );
}

function Missing({ place }: { place: Place }) {
  return (
    <Empty title={place.at === 0 ? "This key does not exist" : "This key did not exist then"}>
      <p>
        It may have been deleted. <a href={linkFrom(place, { view: "history" })}>View its history</a>
      </p>
    </Empty>
  );
}

interface ChangedNoticeProps {
  change: Change | null;
  pair: Pair;
  onShow: () => void;
}

/** What one reads does not change under one's eyes. */
function ChangedNotice({ change, pair, onShow }: ChangedNoticeProps) {
  if (change === null || change.pair.modRevision <= pair.modRevision) return null;
  return (
    <div class="notice slim" role="status">
      <p>
        This key was {change.isDelete ? "deleted" : "changed"} at revision {number(change.pair.modRevision)}.
      </p>
      <button type="button" onClick={onShow}>
        Show
      </button>
    </div>
  );
}

interface DeleteKeyProps {
  pair: Pair;
  onDone: () => void;
  onClose: () => void;
}

function DeleteKey({ pair, onDone, onClose }: DeleteKeyProps) {
  const { connection } = useSession();
  const action = useAction();
  const remove = async () => {
    const swap = await deleteIfUnchanged(connection, pair.key, pair.modRevision);
    if (!swap.done && swap.theirs !== null) {
      throw new Error("this key has changed since you read it, so it was not deleted; reload it");
    }
    onDone();
  };
  return (
    <Confirm
      title="Delete this key"
      verb="Delete"
      isDangerous
      action={action}
      onConfirm={remove}
      onClose={onClose}
    >
      <p>
        <KeyName name={pair.key} />
      </p>
      <p>You can restore the value from its history until that is compacted.</p>
    </Confirm>
  );
}
