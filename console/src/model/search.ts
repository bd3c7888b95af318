import { readable, type Bytes } from "./bytes";

const AROUND_BYTES = 40;

/** Returns where a text begins in the bytes, or -1. Case is that of the letters A to Z. */
export function find(bytes: Bytes, text: Bytes, ignoresCase: boolean): number {
  return ignoresCase ? lower(bytes).indexOf(lower(text)) : bytes.indexOf(text);
}

function lower(bytes: Bytes): string {
  return bytes.replace(/[A-Z]+/g, (letters) => letters.toLowerCase());
}

/** Returns what precedes a match on its line, the match, and what follows it. */
export function excerpt(value: Bytes, at: number, length: number): [string, string, string] {
  const isInCharacter = (index: number) => (value.charCodeAt(index) & 0xc0) === 0x80;
  const behind = at + length;
  const first = value.slice(0, at).lastIndexOf("\n") + 1;
  const last = value.includes("\n", behind) ? value.indexOf("\n", behind) : value.length;
  let start = Math.max(first, at - AROUND_BYTES);
  let end = Math.min(last, behind + AROUND_BYTES);
  while (start < at && isInCharacter(start)) start += 1;
  while (end > behind && isInCharacter(end)) end -= 1;
  // Between other characters, a space at the end of a part stays one.
  const part = (from: number, to: number) => readable(`|${value.slice(from, to)}|` as Bytes).slice(1, -1);
  return [
    (start > first ? "…" : "") + part(start, at),
    part(at, behind),
    part(behind, end) + (end < last ? "…" : ""),
  ];
}
