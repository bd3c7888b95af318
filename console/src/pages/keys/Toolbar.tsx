import { useRef, useState } from "preact/hooks";

import { preferences, prefer } from "../../app/preferences";
import { keptDraft } from "../../app/drafts";
import { useSession } from "../../app/hooks";
import { isRoot, may } from "../../app/session";
import { useShortcuts } from "../../app/shortcuts";
import { readable } from "../../model/bytes";
import { crumbsOf } from "../../model/folders";
import { keysWithPrefix } from "../../model/ranges";
import { Menu } from "../../parts/Menu";
import { ChooseRevisions } from "./ChooseRevisions";
import { DeletePrefix } from "./DeletePrefix";
import { ExportDialog } from "./ExportDialog";
import { ImportDialog } from "./ImportDialog";
import { NewKey } from "./NewKey";
import { SearchDialog } from "./SearchDialog";
import { ShareDialog } from "./ShareDialog";
import { SizeDialog } from "./SizeDialog";
import { linkFrom, move, type Place } from "./place";

interface ToolbarProps {
  place: Place;
  typed: string;
  onType: (text: string) => void;
  onChanged: () => void;
  /** At which the list was read. */
  revision: number;
}

type Open = "new" | "delete" | "export" | "import" | "share" | "revisions" | "search" | "size";

export function Toolbar({ place, typed, onType, onChanged, revision }: ToolbarProps) {
  const session = useSession();
  const [open, setOpen] = useState<Open | null>(keptDraft()?.base === null ? "new" : null);
  const search = useRef<HTMLInputElement>(null);
  const canWrite = place.at === 0 && may(session, "write", keysWithPrefix(place.folder));
  useShortcuts({ "/": () => search.current?.focus(), n: () => canWrite && setOpen("new") });
  const close = () => setOpen(null);
  return (
    <div class="toolbar">
      <Breadcrumbs place={place} />
      <div class="toolbar-row">
        <input
          ref={search}
          type="search"
          value={typed}
          placeholder="Starts with…"
          aria-label="Search keys here that start with"
          spellcheck={false}
          autoCapitalize="none"
          onInput={(event) => onType(event.currentTarget.value)}
        />
        <Separator />
        {canWrite && (
          <button type="button" class="primary" onClick={() => setOpen("new")}>
            New key
          </button>
        )}
        <More canWrite={canWrite} onOpen={setOpen} />
      </div>
      {open === "new" && <NewKey place={place} onCreated={onChanged} onClose={close} />}
      {open === "delete" && <DeletePrefix place={place} onDone={onChanged} onClose={close} />}
      {open === "export" && <ExportDialog place={place} onClose={close} />}
      {open === "import" && <ImportDialog onDone={onChanged} onClose={close} />}
      {open === "search" && <SearchDialog place={place} onClose={close} />}
      {open === "size" && <SizeDialog place={place} onClose={close} />}
      {open === "share" && <ShareDialog place={place} onClose={close} />}
      {open === "revisions" && (
        <ChooseRevisions
          place={place}
          newest={revision}
          onChoose={(change) => move(place, change)}
          onClose={close}
        />
      )}
    </div>
  );
}

interface MoreProps {
  canWrite: boolean;
  onOpen: (dialog: Open) => void;
}

function More({ canWrite, onOpen }: MoreProps) {
  const session = useSession();
  return (
    <Menu label="More">
      <button type="button" onClick={() => onOpen("search")}>
        Search in keys and values…
      </button>
      <button type="button" onClick={() => onOpen("size")}>
        Size by prefix…
      </button>
      <button type="button" onClick={() => onOpen("revisions")}>
        View or compare past revisions…
      </button>
      <button type="button" onClick={() => onOpen("export")}>
        Export…
      </button>
      {canWrite && (
        <>
          <button type="button" onClick={() => onOpen("import")}>
            Import…
          </button>
          <button type="button" onClick={() => onOpen("delete")}>
            Delete many keys…
          </button>
        </>
      )}
      {isRoot(session) && session.who !== null && (
        <button type="button" onClick={() => onOpen("share")}>
          Share a read-only link…
        </button>
      )}
    </Menu>
  );
}

function Breadcrumbs({ place }: { place: Place }) {
  const top = place.root === "" ? "All keys" : readable(place.root);
  const crumbs = crumbsOf(place.folder, place.root, place.separator);
  return (
    <nav class="crumbs" aria-label="Folder">
      <a
        href={linkFrom(place, { folder: place.root, key: null })}
        aria-current={crumbs.length === 0 ? "location" : undefined}
      >
        {top}
      </a>
      {crumbs.map(({ name, prefix }) => (
        <a
          key={prefix}
          class="mono"
          href={linkFrom(place, { folder: prefix, key: null })}
          aria-current={prefix === place.folder ? "location" : undefined}
        >
          {readable(name)}
        </a>
      ))}
    </nav>
  );
}

/** What separates folders; without one the list is flat. */
function Separator() {
  const { separator } = preferences.value;
  const last = useRef(separator === "" ? "/" : separator);
  return (
    <div class="separator">
      <div class="segments" role="group" aria-label="Show keys">
        <button
          type="button"
          aria-pressed={separator !== ""}
          onClick={() => prefer({ separator: last.current })}
        >
          Folders
        </button>
        <button type="button" aria-pressed={separator === ""} onClick={() => prefer({ separator: "" })}>
          Flat
        </button>
      </div>
      {separator !== "" && (
        <input
          class="mono tiny"
          aria-label="Folder separator"
          title="Folder separator"
          value={separator}
          maxLength={8}
          onChange={(event) => {
            const text = event.currentTarget.value;
            if (text === "") return;
            last.current = text;
            prefer({ separator: text });
          }}
        />
      )}
    </div>
  );
}
