import type { ComponentChildren } from "preact";

import { readableName, type Client } from "../../model/load";

interface ClientNameProps {
  client: Client;
  /** What follows the address. */
  children?: ComponentChildren;
}

/** The user agent has its own line, because a client chooses it and could imitate the rest. */
export function ClientName({ client: { user, address, agent }, children }: ClientNameProps) {
  return (
    <div class="client">
      <div>
        <bdi>{readableName(user)}</bdi> <span class="mono small">{address}</span> {children}
      </div>
      <div class="faint small">{readableName(agent)}</div>
    </div>
  );
}

export function clientInWords({ user, address, agent }: Client): string {
  return `${readableName(user)} ${address} ${readableName(agent)}`;
}
