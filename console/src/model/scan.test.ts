import { expect, it } from "vitest";

import { bytesFromText, type Bytes } from "./bytes";
import { EVERYTHING, keysWithPrefix, oneKey, readableParts, type Permission } from "./ranges";
import { excerpt, find } from "./search";
import { Tally } from "./usage";

const b = bytesFromText;

it("a tally keeps the largest prefixes, and counts everything", () => {
  const tally = new Tally(b(""), b("/"), 2);
  const sizes = [5, 90, 1, 2, 3, 4, 70, 6, 7];
  for (const [index, size] of sizes.entries()) {
    tally.add(b(`/${index}/a`), size);
    tally.add(b(`/${index}/b`), 0);
  }
  tally.add(b("top"), 1);
  expect(tally.largest()).toEqual([
    { prefix: "/1/", keys: 2, bytes: 98 },
    { prefix: "/6/", keys: 2, bytes: 78 },
  ]);
  expect([tally.prefixes, tally.total.keys, tally.total.bytes]).toEqual([9, 19, 188 + 9 * 8 + 4]);
});

it("a match is shown on its line, cut between characters", () => {
  const value = b(`one\n${"語".repeat(20)} Needle\u200b\nrest`);
  expect(find(value, b("needle"), false)).toBe(-1);
  const at = find(value, b("nEEdle"), true);
  expect(excerpt(value, at, 6)).toEqual([`…${"語".repeat(13)} `, "Needle", "\\u{200b}"]);
  expect(find("\xc3" as Bytes, "\xe3" as Bytes, true)).toBe(-1);
});

it("what may be read is read once", () => {
  const permissions: Permission[] = [
    { ...oneKey(b("one")), permission: "read" },
    { ...keysWithPrefix(b("a/b/")), permission: "readwrite" },
    { ...keysWithPrefix(b("a/")), permission: "read" },
    { ...keysWithPrefix(b("drop/")), permission: "write" },
  ];
  expect(readableParts(permissions, EVERYTHING)).toEqual([keysWithPrefix(b("a/")), oneKey(b("one"))]);
  expect(readableParts(permissions, keysWithPrefix(b("a/c")))).toEqual([keysWithPrefix(b("a/c"))]);
  expect(readableParts(permissions, keysWithPrefix(b("drop/")))).toEqual([]);
});
