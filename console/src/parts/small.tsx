import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";

import { preferences } from "../app/preferences";
import { readable, type Bytes } from "../model/bytes";
import { moment } from "../model/words";

interface TimeProps {
  at: Date;
}

/** A moment in the zone of choice; the other one is in its title. */
export function Time({ at }: TimeProps) {
  const { zone } = preferences.value;
  return (
    <time dateTime={at.toISOString()} title={moment(at, zone === "utc" ? "local" : "utc")}>
      {moment(at, zone)}
    </time>
  );
}

interface KeyNameProps {
  name: Bytes;
}

export function KeyName({ name }: KeyNameProps) {
  return <span class="mono key-name">{readable(name)}</span>;
}

interface CopyProps {
  text: string;
  /** What is copied, for those who do not see where the button is. */
  what: string;
}

/** Copies a text. Pages over plain HTTP have no clipboard of their own, so a selection has to do. */
export function Copy({ text, what }: CopyProps) {
  const [isCopied, setCopied] = useState(false);
  const copy = (button: HTMLElement) => {
    const area = document.createElement("textarea");
    area.value = text;
    area.className = "hidden";
    // Beside the button: a modal dialog lets nothing outside of it be selected.
    button.after(area);
    area.select();
    // The field itself has turned every CR LF into LF.
    area.addEventListener("copy", (event) => {
      event.clipboardData?.setData("text/plain", text);
      event.preventDefault();
    });
    setCopied(document.execCommand("copy"));
    area.remove();
    button.focus();
    setTimeout(() => setCopied(false), 2_000);
  };
  return (
    <button
      type="button"
      class="quiet"
      aria-label={`Copy ${what}`}
      onClick={(event) => copy(event.currentTarget)}
    >
      {isCopied ? "Copied" : "Copy"}
    </button>
  );
}

interface BadgeProps {
  tone?: "plain" | "good" | "warn" | "bad" | "accent";
  children: ComponentChildren;
}

export function Badge({ tone = "plain", children }: BadgeProps) {
  return <span class={`badge ${tone}`}>{children}</span>;
}

interface CommandProps {
  text: string;
  what: string;
}

/** A command to run elsewhere. */
export function Command({ text, what }: CommandProps) {
  return (
    <div class="command">
      <pre tabIndex={0} aria-label={what}>
        {text}
      </pre>
      <Copy text={text} what={what} />
    </div>
  );
}

/** Gives the browser a file to save. */
export function download(name: string, parts: BlobPart[], type: string): void {
  const url = URL.createObjectURL(new Blob(parts, { type }));
  const link = document.createElement("a");
  link.href = url;
  link.download = name;
  link.click();
  // The download has begun when the next task runs.
  setTimeout(() => URL.revokeObjectURL(url), 10_000);
}
