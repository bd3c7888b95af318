import type { ComponentChildren } from "preact";

import { Problem, messageOf } from "../api/problem";

function sentence(message: string): string {
  const first = message.charAt(0).toUpperCase() + message.slice(1);
  return /[.!?]$/.test(first) ? first : `${first}.`;
}

interface ErrorNoticeProps {
  error: unknown;
  onRetry?: () => void;
}

/** What the node refused or could not do, in its own words. */
export function ErrorNotice({ error, onRetry }: ErrorNoticeProps) {
  if (error === null || error === undefined) return null;
  const requestId = error instanceof Problem ? error.requestId : null;
  return (
    <div class="notice bad" role="alert">
      <p>{sentence(messageOf(error))}</p>
      {requestId !== null && <p class="faint small">Request {requestId}</p>}
      {onRetry !== undefined && (
        <button type="button" onClick={onRetry}>
          Try again
        </button>
      )}
    </div>
  );
}

interface EmptyProps {
  title: string;
  children?: ComponentChildren;
}

/** Nothing is here: says so, and what to do. */
export function Empty({ title, children }: EmptyProps) {
  return (
    <div class="empty">
      <p class="empty-title">{title}</p>
      {children}
    </div>
  );
}

interface LoadingProps {
  what: string;
}

export function Loading({ what }: LoadingProps) {
  return (
    <p class="loading faint" role="status">
      Loading {what}…
    </p>
  );
}
