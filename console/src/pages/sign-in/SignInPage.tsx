import { useState } from "preact/hooks";

import { hasDraft } from "../../app/drafts";
import { useAction } from "../../app/hooks";
import { farewell, signInWithKey, type Cluster } from "../../app/session";
import { Logo } from "../../app/Shell";
import { Check, TextField } from "../../parts/fields";
import { ErrorNotice } from "../../parts/notices";

interface SignInPageProps {
  cluster: Cluster;
  /** Why an invitation or a stored session was not accepted. */
  refusal: unknown;
}

export function SignInPage({ cluster, refusal }: SignInPageProps) {
  const [id, setId] = useState("");
  const [secret, setSecret] = useState("");
  const [isKept, setKept] = useState(true);
  const action = useAction();
  const submit = (event: Event) => {
    event.preventDefault();
    const key = { id: id.trim(), secret: secret.trim() };
    void action.run(() => signInWithKey(cluster, key, isKept));
  };
  return (
    <main class="sign-in">
      <form onSubmit={submit}>
        <Logo />
        <h1>Sign in to {cluster.cluster_name}</h1>
        {farewell.value !== null && (
          <p class="notice" role="status">
            {farewell.value} {hasDraft() && "Your unsaved value returns when you sign in again in this tab."}
          </p>
        )}
        <TextField
          label="Access key ID"
          value={id}
          onChange={setId}
          isMono
          isRequired
          hasFocus
          autoComplete="username"
        />
        <TextField
          label="Secret"
          type="password"
          value={secret}
          onChange={setSecret}
          isMono
          isRequired
          autoComplete="current-password"
          hint="It is neither sent nor stored. The page derives a session from it."
        />
        <Check label="Stay signed in when this tab is reloaded" isChecked={isKept} onChange={setKept} />
        <ErrorNotice error={action.error ?? refusal} />
        <button class="primary" disabled={action.isBusy}>
          {action.isBusy ? "Signing in…" : "Sign in"}
        </button>
        <details>
          <summary>Where do I find an access key?</summary>
          <p>
            The node's first user has one in <code>root-credentials.toml</code>, beside the node's data or
            where <code>chainfire keygen</code> wrote it. For another user, run{" "}
            <code>chainfire key create NAME</code>.
          </p>
        </details>
      </form>
    </main>
  );
}
