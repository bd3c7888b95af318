// The table of fields. src/cli/kubernetes/schema.rs describes its format.
import TABLE from "../../../../src/cli/kubernetes/fields.txt?raw";

export interface Field {
  name: string;
  shape: "single" | "omitted if empty" | "list" | "map";
  /** The type of the field, or of its elements. */
  kind: string;
}

export type Fields = Map<number, Field>;

let messages: Map<string, Fields> | undefined;

export function fieldsOf(name: string): Fields | undefined {
  messages ??= new Map(
    TABLE.split(/\r?\n/)
      .filter((line) => /^\w/.test(line))
      .map(parseRow),
  );
  return messages.get(name);
}

function parseRow(line: string): [string, Fields] {
  const [name = "", ...words] = line.split(" ");
  return [name, new Map(words.map(parseField))];
}

function parseField(word: string): [number, Field] {
  const [number, name = "", type = ""] = word.split(":");
  return [Number(number), { name, shape: shapeOf(type), kind: type.replace(/^\[\]|^\{\}|!$/, "") }];
}

function shapeOf(type: string): Field["shape"] {
  if (type.startsWith("[]")) return "list";
  if (type.startsWith("{}")) return "map";
  return ["", "int", "bool", "bytes"].includes(type) ? "omitted if empty" : "single";
}
