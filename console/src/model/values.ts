import { textFromBytes, type Bytes } from "./bytes";
import { decodeObject, withoutManagedFields } from "./kubernetes";
import { indented } from "./kubernetes/text";
import { Malformed } from "./kubernetes/wire";

export type Format = "text" | "json" | "yaml" | "kubernetes" | "hex";

/** How to show a value at first. */
export function formatOf(key: Bytes, value: Bytes): Format {
  // An object that is stored as JSON is readable, and can be edited, as it is.
  if (!value.startsWith("{") && decodeObject(value) !== null) return "kubernetes";
  const text = textFromBytes(value);
  if (text === null || text.includes("\0")) return "hex";
  if (/^\s*[[{]/.test(text) && isJson(text)) return "json";
  if (/\.ya?ml$/.test(key) || /^(---|[\w.-]+:( \S.*)?$\s+[\w.-]+:|[\w.-]+:\n\s+\S)/m.test(text))
    return "yaml";
  return "text";
}

/** How to show versions of a value so that every difference is visible. Texts are shown as `preferred`. */
export function sharedFormat(key: Bytes, versions: Bytes[], preferred: Format): Format {
  const formats = [preferred, ...versions.map((value) => formatOf(key, value))];
  if (formats.includes("hex")) return "hex";
  if (!formats.includes("kubernetes")) return preferred;
  const texts = new Set(versions.map((value) => shownAs("kubernetes", value)));
  return texts.size === new Set(versions).size ? "kubernetes" : "hex";
}

/** The editor's syntax for a format. */
export function languageOf(format: Format): "text" | "json" | "yaml" {
  if (format === "kubernetes") return "json";
  return format === "hex" ? "text" : format;
}

export function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/**
 * Indents JSON. Tokens stay as they are written: parsing them would round numbers of 64 bits and
 * lose the order of names. A text that is too deep, or would become too long, stays as it is.
 */
export function indentJson(text: string): string {
  try {
    return indented(text);
  } catch (error) {
    if (error instanceof Malformed) return text;
    throw error;
  }
}

/** Sixteen bytes in a line, with their place before and their letters behind them. */
export function hexDump(value: Bytes): string {
  const lines: string[] = [];
  for (let start = 0; start < value.length; start += 16) {
    const part = value.slice(start, start + 16);
    const digits = Array.from(part, hexOf).join(" ").padEnd(47);
    lines.push(`${start.toString(16).padStart(6, "0")}  ${digits}  ${part.replace(/[^ -~]/g, ".")}`);
  }
  return lines.join("\n");
}

function hexOf(character: string): string {
  return character.charCodeAt(0).toString(16).padStart(2, "0");
}

/** A value as text in a format; only in hexadecimal can every value be shown. */
export function shownAs(format: Format, value: Bytes): string {
  if (format === "kubernetes") return decodeObject(value) ?? shownAs("text", value);
  const text = textFromBytes(value);
  if (format === "hex" || text === null) return hexDump(value);
  return format === "json" && isJson(text) ? indentJson(text) : text;
}

/**
 * Two stored versions as the texts of a difference. As in kubectl, it omits the managed fields of a
 * Kubernetes object, unless nothing else differs.
 */
export function comparedAs(format: Format, one: Bytes, other: Bytes): [string, string] {
  const whole: [string, string] = [shownAs(format, one), shownAs(format, other)];
  // Indenting hides a difference in spaces or line ends.
  if (format === "json" && whole[0] === whole[1] && one !== other) return comparedAs("text", one, other);
  if (languageOf(format) !== "json" || decodeObject(one) === null || decodeObject(other) === null)
    return whole;
  const short: [string, string] = [withoutManagedFields(whole[0]), withoutManagedFields(whole[1])];
  return short[0] === short[1] ? whole : short;
}
