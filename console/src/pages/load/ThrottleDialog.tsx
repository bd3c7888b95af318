import { useState } from "preact/hooks";

import { throttle } from "../../api/load";
import { useAction, useSession } from "../../app/hooks";
import { base64FromBytes, bytesFromBase64, readable } from "../../model/bytes";
import {
  SMALL_CALL_BYTES,
  appliesTo,
  makesSmallCalls,
  readableName,
  type Client,
  type Load,
} from "../../model/load";
import { count, duration, number, size } from "../../model/words";
import { Confirm } from "../../parts/Dialog";
import { Choice } from "../../parts/fields";

type Options = (readonly [value: string, name: string])[];

function options(amounts: number[], inWords: (amount: number) => string): Options {
  return amounts.map((amount) => [String(amount), amount === 0 ? "Unlimited" : inWords(amount)]);
}

const REQUESTS = options([1, 10, 100, 1_000, 0], number);
const BYTES = options([100 << 10, 1 << 20, 10 << 20, 100 << 20, 0], size);
const SECONDS = options([60, 600, 3_600, 6 * 3_600, 24 * 3_600], duration);

interface ThrottleDialogProps {
  client: Client;
  /** The report in which the client was chosen. */
  load: Load;
  onDone: (after: Load) => void;
  onClose: () => void;
}

/** It starts with limits that slow this client's calls. */
export function ThrottleDialog({ client, load, onDone, onClose }: ThrottleDialogProps) {
  const { connection } = useSession();
  const action = useAction();
  const targets = targetsOf(client, load);
  const [target, setTarget] = useState(targets[0]?.[0] ?? client.address);
  const [effect, setEffect] = useState<"slow" | "disconnect">("slow");
  // In base64, because a prefix may be binary.
  const [prefix, setPrefix] = useState("");
  const rates = load.clients.find((row) => row.client === client)?.load;
  const isSmall = rates !== undefined && makesSmallCalls(rates);
  // A request rate on Kubernetes' API server would slow the whole control plane.
  const isKubernetes = load.prefixes.some((row) => row.prefix.startsWith("/registry/"));
  const [requests, setRequests] = useState(isSmall && !isKubernetes ? "10" : "0");
  const [bytes, setBytes] = useState(String(1 << 20));
  const [seconds, setSeconds] = useState("600");
  const disconnect = effect === "disconnect";
  const confirm = async () => {
    const allowed = { requestsPerSecond: Number(requests), bytesPerSecond: Number(bytes) };
    const limit = { disconnect, prefix: bytesFromBase64(prefix), ...allowed };
    onDone(await throttle(connection, target, limit, Number(seconds) * 1_000));
  };
  return (
    <Confirm
      title="Throttle a client"
      verb={disconnect ? "Disconnect" : "Slow"}
      isDangerous={disconnect}
      action={action}
      onConfirm={confirm}
      onClose={onClose}
    >
      <Choice label="Applies to" value={target} options={targets} onChange={setTarget} />
      <div class="pair">
        <Choice
          label="Effect"
          value={effect}
          options={[
            ["slow", "Slow"],
            ["disconnect", "Disconnect"],
          ]}
          onChange={setEffect}
        />
        <Choice label="Duration" value={seconds} options={SECONDS} onChange={setSeconds} />
      </div>
      {!disconnect && (
        <>
          <div class="pair">
            <Choice label="Requests per second" value={requests} options={REQUESTS} onChange={setRequests} />
            <Choice label="Bytes per second" value={bytes} options={BYTES} onChange={setBytes} />
          </div>
          <Choice label="Prefix" value={prefix} options={prefixesOf(load)} onChange={setPrefix} />
        </>
      )}
      {!disconnect && isSmall && requests === "0" && (
        <p class="notice warn">
          This client's average call is below {size(SMALL_CALL_BYTES)}. Without a limit on requests, such
          calls are not slowed.
        </p>
      )}
      <p class="hint">
        {disconnect
          ? "Its requests for keys are refused, and its watches end."
          : "Each member counts separately, and watches are not slowed. Only calls above 64 KiB count as bytes; limit the requests to slow smaller ones."}{" "}
        Lease renewals, logins and administration always pass.
      </p>
    </Confirm>
  );
}

/** Returns the user and the address. The one that fewer clients share is first. */
function targetsOf({ user, address }: Client, { clients }: Load): Options {
  return Object.entries({ User: user, Address: address })
    .filter(([, name]) => name !== "")
    .map(([kind, name]) => ({
      kind,
      name,
      shared: clients.filter((it) => appliesTo(name, it.client)).length,
    }))
    .toSorted((one, other) => one.shared - other.shared)
    .map(({ kind, name, shared }) => [
      name,
      `${kind} ${readableName(name)} (${count(shared, "listed client")})`,
    ]);
}

function prefixesOf({ prefixes }: Load): Options {
  const named = prefixes.map(({ prefix }) => prefix).filter((prefix) => prefix !== "");
  return [["", "All keys"], ...named.map((prefix) => [base64FromBytes(prefix), readable(prefix)] as const)];
}
