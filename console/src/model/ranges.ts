import { NO_BYTES, ZERO_BYTE, concat, readable, type Bytes } from "./bytes";

/** Keys from `key` up to, and without, `end`. No `end` = that one key; a zero byte = all that follow. */
export interface KeyRange {
  key: Bytes;
  end: Bytes;
}

export interface Permission extends KeyRange {
  permission: "read" | "write" | "readwrite";
}

export type Access = "read" | "write";

export const EVERYTHING: KeyRange = { key: ZERO_BYTE, end: ZERO_BYTE };

export function oneKey(key: Bytes): KeyRange {
  return { key, end: NO_BYTES };
}

export function keysWithPrefix(prefix: Bytes): KeyRange {
  if (prefix === "") return EVERYTHING;
  // The last byte that can grow does; those behind it are dropped.
  for (let length = prefix.length; length > 0; length -= 1) {
    const last = prefix.charCodeAt(length - 1);
    if (last < 255) {
      const end = prefix.slice(0, length - 1) + String.fromCharCode(last + 1);
      return { key: prefix, end: end as Bytes };
    }
  }
  return { key: prefix, end: ZERO_BYTE };
}

/** Returns the prefix whose keys the range is, and null when it is no such range. */
export function prefixOf(range: KeyRange): Bytes | null {
  if (range.end === "") return null;
  const prefix = range.key === ZERO_BYTE ? NO_BYTES : range.key;
  return keysWithPrefix(prefix).end === range.end ? prefix : null;
}

/** The first key behind the range; null = there is none. */
function behind(range: KeyRange): string | null {
  if (range.end === "") return concat(range.key, ZERO_BYTE);
  return range.end === ZERO_BYTE ? null : range.end;
}

/** Whether the permissions together cover the whole range. */
export function isAllowed(permissions: Permission[], access: Access, range: KeyRange): boolean {
  const granted = permissions
    .filter(({ permission }) => permission === access || permission === "readwrite")
    .sort((one, other) => (one.key < other.key ? -1 : 1));
  const end = behind(range);
  let covered: string = range.key;
  for (const each of granted) {
    if (each.key > covered && !(each.key === ZERO_BYTE && covered === "")) break;
    const reaches = behind(each);
    if (reaches === null) return true;
    if (reaches > covered) covered = reaches;
    if (end !== null && covered >= end) return true;
  }
  return false;
}

/** Returns the parts of a range that the permissions allow to read, sorted and without overlap. */
export function readableParts(permissions: Permission[], whole: KeyRange): KeyRange[] {
  const granted = permissions.filter(({ permission }) => permission !== "write");
  const parts: KeyRange[] = [];
  let next: string = whole.key;
  for (const range of granted.sort((one, other) => (one.key < other.key ? -1 : 1))) {
    const key = (range.key > next ? range.key : next) as Bytes;
    const [end] = [behind(range), behind(whole)].filter((it) => it !== null).sort();
    if (end === undefined) return [...parts, { key, end: ZERO_BYTE }];
    if (end <= key) continue;
    parts.push(range.end === "" ? oneKey(key) : { key, end: end as Bytes });
    next = end;
  }
  return parts;
}

export function contains(range: KeyRange, key: Bytes): boolean {
  const end = behind(range);
  return key >= range.key && (end === null || key < end);
}

/** A grant replaces the permission on the same range, so it has to include that one. */
export function added(permissions: Permission[], grant: Permission): Permission {
  const held = permissions.find(({ key, end }) => key === grant.key && end === grant.end);
  return held === undefined || held.permission === grant.permission
    ? grant
    : { ...grant, permission: "readwrite" };
}

/** A range as people write it: `web/*`, one key, or its two ends. */
export function rangeInWords(range: KeyRange): string {
  const prefix = prefixOf(range);
  if (prefix === "") return "every key";
  if (prefix !== null) return `${readable(prefix)}*`;
  // One key must not look like a prefix or a range.
  if (range.end === "") return /[* ]/.test(range.key) ? `only “${readable(range.key)}”` : readable(range.key);
  return `${readable(range.key)} to ${range.end === ZERO_BYTE ? "the end" : readable(range.end)}`;
}
