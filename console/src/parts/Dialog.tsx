import type { ComponentChildren } from "preact";
import { useEffect, useId, useRef } from "preact/hooks";

import type { Action } from "../app/hooks";
import { ErrorNotice } from "./notices";

interface DialogProps {
  title: string;
  onClose: () => void;
  isWide?: boolean;
  children: ComponentChildren;
}

/** The browser's own modal dialog: it holds the focus. Escape calls `onClose`, which may refuse. */
export function Dialog({ title, onClose, isWide = false, children }: DialogProps) {
  const element = useRef<HTMLDialogElement>(null);
  const titleId = useId();
  useEffect(() => {
    const opener = document.activeElement;
    element.current?.showModal();
    return () => {
      if (opener instanceof HTMLElement && opener.isConnected) opener.focus();
    };
  }, []);
  const press = (event: KeyboardEvent) => {
    if (event.key !== "Escape") return;
    event.preventDefault();
    // In the editor, Escape only frees the Tab key.
    const target = event.composedPath()[0];
    if (!(target instanceof HTMLElement && target.isContentEditable)) onClose();
  };
  // The browser has other ways to close it.
  const reopen = () => {
    element.current?.showModal();
    onClose();
  };
  return (
    <dialog
      ref={element}
      class={isWide ? "dialog wide" : "dialog"}
      aria-labelledby={titleId}
      onKeyDown={press}
      onClose={reopen}
    >
      <header class="dialog-head">
        <h2 id={titleId}>{title}</h2>
        <button type="button" class="quiet" aria-label="Close" onClick={onClose}>
          ✕
        </button>
      </header>
      {children}
    </dialog>
  );
}

interface ConfirmProps {
  title: string;
  /** What the button says: what will happen. */
  verb: string;
  isDangerous?: boolean;
  isReady?: boolean;
  isWide?: boolean;
  action: Action;
  /** There is something to show when it went well; otherwise the dialog closes then. */
  staysOpen?: boolean;
  /** The work is long, and ends early when its signal is aborted. */
  canStop?: boolean;
  onConfirm: (signal: AbortSignal) => Promise<void>;
  /** Asked before the user closes the dialog. */
  mayCancel?: () => boolean;
  onClose: () => void;
  children: ComponentChildren;
}

/** A dialog that does one thing, and says what went wrong. It stays open until the outcome is known. */
export function Confirm(props: ConfirmProps) {
  const { title, verb, isDangerous = false, isReady = true, action, onConfirm, onClose, children } = props;
  const submit = async (event: Event) => {
    event.preventDefault();
    if (isReady && !action.isBusy && (await action.run(onConfirm)) && !props.staysOpen) onClose();
  };
  const cancel = () => {
    if (action.isBusy) action.stop();
    else if (props.mayCancel?.() ?? true) onClose();
  };
  return (
    <Dialog title={title} onClose={cancel} isWide={props.isWide ?? false}>
      <form onSubmit={submit}>
        <div class="dialog-body">{children}</div>
        <ErrorNotice error={action.error} />
        <footer class="dialog-foot">
          <button type="button" disabled={action.isBusy && !props.canStop} onClick={cancel}>
            {action.isBusy && props.canStop ? "Stop" : props.staysOpen ? "Close" : "Cancel"}
          </button>
          <button class={isDangerous ? "danger" : "primary"} disabled={!isReady || action.isBusy}>
            {action.isBusy ? "Working…" : verb}
          </button>
        </footer>
      </form>
    </Dialog>
  );
}
