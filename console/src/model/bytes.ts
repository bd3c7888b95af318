/**
 * Bytes as a string with one character (U+0000 to U+00FF) for each. Such strings compare as the
 * store orders its keys, and can be keys of a `Map`.
 */
export type Bytes = string & { readonly isBytes: true };

export const NO_BYTES = "" as Bytes;
export const ZERO_BYTE = "\0" as Bytes;

export function bytesFromBase64(base64: string): Bytes {
  return atob(base64) as Bytes;
}

export function base64FromBytes(bytes: Bytes): string {
  return btoa(bytes);
}

export function bytesFromArray(array: Uint8Array): Bytes {
  const pieces: string[] = [];
  // `fromCharCode` takes its characters as arguments, of which there is a most.
  for (let start = 0; start < array.length; start += 8192) {
    pieces.push(String.fromCharCode(...array.subarray(start, start + 8192)));
  }
  return pieces.join("") as Bytes;
}

export function hexFromArray(array: Uint8Array): string {
  return Array.from(array, (byte) => byte.toString(16).padStart(2, "0")).join("");
}

export function arrayFromBytes(bytes: Bytes): Uint8Array<ArrayBuffer> {
  const array = new Uint8Array(bytes.length);
  for (let index = 0; index < bytes.length; index += 1) array[index] = bytes.charCodeAt(index);
  return array;
}

export function bytesFromText(text: string): Bytes {
  return bytesFromArray(new TextEncoder().encode(text));
}

/** Returns the text that the bytes are in UTF-8, and null when they are none. */
export function textFromBytes(bytes: Bytes): string | null {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(arrayFromBytes(bytes));
  } catch {
    return null;
  }
}

/** Characters that cannot be seen or told from a space, other than the space, the tab and the line feed. */
export const INVISIBLE = /(?![ \t\n])[\p{Cc}\p{Cf}\p{Z}\p{Default_Ignorable_Code_Point}\u2800]/gu;

/**
 * Returns the bytes for people to read, on one line. What is no text or cannot be seen is `\x00` or
 * `\u{200b}`, and so is a space at an end or beside another. A backslash is doubled.
 */
export function readable(bytes: Bytes): string {
  const doubled = bytes.replaceAll("\\", "\\\\") as Bytes;
  const text =
    textFromBytes(doubled)?.replace(INVISIBLE, escapeCharacter) ?? doubled.replace(/[^ -~]/g, escapeByte);
  return text.replace(/[\t\n]|^ | $| (?= )|(?<= ) /g, escapeByte);
}

function escapeCharacter(character: string): string {
  const code = character.codePointAt(0) ?? 0;
  return code < 128 ? escapeByte(character) : `\\u{${code.toString(16)}}`;
}

/** What a value shows in place of an invisible character. */
export function nameOfInvisible(code: number): string {
  return code === 13 ? "CR" : `U+${code.toString(16).toUpperCase().padStart(4, "0")}`;
}

/** Returns a text of many lines with its invisible characters, tabs and trailing spaces spelled out. */
export function spelledOut(text: string): string {
  return text
    .replace(/(?<! ) +(?=\r?\n|$)/g, (spaces) => "·".repeat(spaces.length))
    .replace(INVISIBLE, (character) => `⟨${nameOfInvisible(character.codePointAt(0) ?? 0)}⟩`)
    .replaceAll("\t", "⇥\t");
}

function escapeByte(character: string): string {
  return `\\x${character.charCodeAt(0).toString(16).padStart(2, "0")}`;
}

/** Encodes as Signature Version 4 does: everything but letters, digits and `-_.~`. */
export function percentFromBytes(bytes: Bytes): string {
  return bytes.replace(
    /[^A-Za-z0-9\-_.~]/g,
    (character) => `%${character.charCodeAt(0).toString(16).toUpperCase().padStart(2, "0")}`,
  );
}

export function bytesFromPercent(text: string): Bytes {
  const decoded = text.replace(/%([0-9A-Fa-f]{2})/g, (_, digits: string) =>
    String.fromCharCode(parseInt(digits, 16)),
  );
  // Somebody may have typed letters beyond a byte into the address bar.
  return /^[\0-\xff]*$/.test(decoded) ? (decoded as Bytes) : bytesFromText(decoded);
}

export function concat(...parts: Bytes[]): Bytes {
  return parts.join("") as Bytes;
}
