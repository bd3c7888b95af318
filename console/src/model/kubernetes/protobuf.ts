// Converts an object from Kubernetes' protobuf encoding to JSON.
import { textFromBytes, type Bytes } from "../bytes";
import { fieldsOf, type Field, type Fields } from "./schema";
import { base64, isText, list, lossy, object, string, type Members } from "./text";
import { asBytes, asMessage, asNumber, bytesAt, malformed, numberAt, only, parse } from "./wire";
import type { Message, Value } from "./wire";

const DEPTH_MAX = 32;
/** The years 1 to 9999, in seconds since 1970. */
const [SECONDS_MIN, SECONDS_MAX] = [-62_135_596_800, 253_402_300_799];

/** Converts a `runtime.Unknown`, whose fields are the type, the object and its content encoding. */
export function jsonFromProtobuf(bytes: Bytes): string {
  const envelope = asMessage(bytes);
  const type = asMessage(bytesAt(envelope, 1));
  const [version, kind, body] = [bytesAt(type, 1), bytesAt(type, 2), bytesAt(envelope, 2)];
  if (body === "" || bytesAt(envelope, 3) !== "") malformed();
  const members = membersOf(fieldsOf(`${version}.${kind}`) ?? fieldsOf("Object"), asMessage(body), 0);
  return object(members.set("apiVersion", string(version)).set("kind", string(kind)));
}

function membersOf(fields: Fields | undefined, message: Message, depth: number): Members {
  if (depth > DEPTH_MAX) malformed();
  const members: Members = new Map();
  for (const [number, values] of message) {
    const field = fields?.get(number);
    if (field === undefined) {
      const items = values.map((value) => unknown(value, depth + 1));
      members.set(String(number), items.length === 1 ? items.join() : list(items));
    } else if (field.name === "") {
      for (const [name, json] of membersOf(fieldsOf(field.kind), asMessage(only(values)), depth + 1))
        members.set(/^\d/.test(name) ? `${number}.${name}` : name, json);
    } else {
      const json = knownField(field, values, depth + 1);
      if (json !== "null") members.set(field.name, json);
    }
  }
  return members;
}

function knownField({ shape, kind }: Field, values: Value[], depth: number): string {
  if (shape === "list") return list(values.map((value) => known(kind, value, depth)));
  if (shape === "map") {
    const entries = values.map(asMessage);
    return object(new Map(entries.map((it) => [lossy(bytesAt(it, 1)), known(kind, bytesAt(it, 2), depth)])));
  }
  const value = only(values);
  return shape === "omitted if empty" && (value === 0n || value === "") ? "null" : known(kind, value, depth);
}

function known(kind: string, value: Value, depth: number): string {
  switch (kind) {
    case "":
      return string(asBytes(value));
    case "int":
      return String(asNumber(value));
    case "bool":
      return String(asNumber(value) !== 0n);
    case "bytes":
      return base64(asBytes(value));
    case "time":
    case "microtime":
      return time(asMessage(value), kind === "microtime");
    case "quantity":
      return string(bytesAt(asMessage(value), 1));
    case "intstr":
      return intOrString(asMessage(value));
    case "strings":
      return list((asMessage(value).get(1) ?? []).map(asBytes).map(string));
    case "json":
      return embeddedJson(bytesAt(asMessage(value), 1));
    default:
      return object(membersOf(fieldsOf(kind), asMessage(value), depth));
  }
}

function time(fields: Message, hasMicroseconds: boolean): string {
  if (fields.size === 0) return "null";
  const [seconds, nanoseconds] = [Number(numberAt(fields, 1)), Number(numberAt(fields, 2))];
  if (seconds < SECONDS_MIN || seconds > SECONDS_MAX || nanoseconds < 0 || nanoseconds >= 1e9) malformed();
  const fraction = hasMicroseconds ? `.${String(nanoseconds).padStart(9, "0").slice(0, 6)}` : "";
  return `"${new Date(seconds * 1_000).toISOString().slice(0, 19)}${fraction}Z"`;
}

function intOrString(fields: Message): string {
  const type = numberAt(fields, 1);
  if (type === 0n) return String(numberAt(fields, 2));
  return type === 1n ? string(bytesAt(fields, 3)) : malformed();
}

function embeddedJson(bytes: Bytes): string {
  if (bytes === "") return "null";
  const json = textFromBytes(bytes) ?? "";
  try {
    JSON.parse(json);
    return json;
  } catch {
    return base64(bytes);
  }
}

/** Guesses the type: a line of text, a message, any other text, or else bytes. */
function unknown(value: Value, depth: number): string {
  if (typeof value === "bigint") return String(value);
  const message = depth > DEPTH_MAX || (!/[^ -\xff]/.test(value) && isText(value)) ? null : parse(value);
  if (message !== null) return object(membersOf(undefined, message, depth));
  return isText(value) ? string(value) : base64(value);
}
