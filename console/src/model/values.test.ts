import { describe, expect, it } from "vitest";

import type { Pair } from "../api/keys";
import { bytesFromText, type Bytes } from "./bytes";
import { readInvitation, writeLink } from "./fragment";
import { merge, resolved } from "./merge";
import { parsePositive, parseSeconds } from "./numbers";
import { batches, lineOf, readLines } from "./transfer";
import { comparedAs, formatOf, hexDump, indentJson } from "./values";
import { duration, microseconds, size } from "./words";

const LIMITS = { key_bytes: 8, request_bytes: 12, txn_operations: 128 };

const bytes = (text: string) => bytesFromText(text);

describe("a value", () => {
  it("is shown as what it looks like", () => {
    const table: [string, string, string][] = [
      ["a", '{"a":1}', "json"],
      ["a", "{not json", "text"],
      ["a.yaml", "x", "yaml"],
      ["a", "name: web\nreplicas: 3\n", "yaml"],
      ["a", "10.0.0.1:80", "text"],
      ["a", "a\0b", "hex"],
    ];
    for (const [key, value, format] of table) expect(formatOf(bytes(key), bytes(value)), value).toBe(format);
    expect(formatOf(bytes("a"), "\xff" as Bytes)).toBe("hex");
  });

  it("keeps its numbers when JSON is indented", () => {
    const text = '{"big":12345678901234567890,"empty":{},"list":[1,"a:,{"]}';
    expect(indentJson(text)).toBe(
      '{\n  "big": 12345678901234567890,\n  "empty": {},\n  "list": [\n    1,\n    "a:,{"\n  ]\n}',
    );
  });

  it("is not indented if that would make it huge", () => {
    const deep = "[".repeat(100_000) + "]".repeat(100_000);
    const wide = `${"[".repeat(90)}${"0,".repeat(100_000)}0${"]".repeat(90)}`;
    for (const text of [deep, wide]) expect(indentJson(text).length).toBe(text.length);
  });

  it("is readable in hexadecimal", () => {
    expect(hexDump(bytes("0123456789abcdef\n"))).toBe(
      `000000  ${"30 31 32 33 34 35 36 37 38 39 61 62 63 64 65 66"}  0123456789abcdef\n000010  0a${" ".repeat(45)}  .`,
    );
  });
});

describe("two changes of one text", () => {
  const base = "a\nb\nc\nd\ne";

  it("are merged where only one side changed", () => {
    const regions = merge("A\nb\nc\nd\ne", base, "a\nb\nc\nd\nE");
    expect(resolved(regions, [])).toBe("A\nb\nc\nd\nE");
  });

  it("wait for a choice where both changed", () => {
    const regions = merge("a\nmine\nc\nd\ne", base, "a\ntheirs\nc\nd\nE");
    expect(resolved(regions, [])).toBeNull();
    expect(resolved(regions, ["mine"])).toBe("a\nmine\nc\nd\nE");
    expect(resolved(regions, ["both"])).toBe("a\nmine\ntheirs\nc\nd\nE");
  });
});

describe("an export", () => {
  const pair: Pair = {
    key: "\0\xffk" as Bytes,
    value: 'v\n"\\' as Bytes,
    createRevision: 2,
    modRevision: 3,
    version: 2,
    lease: "7587873268262123456",
  };

  it("has the lines that the command line writes", () => {
    expect(lineOf(pair)).toBe('{"key":"AP9r","value":"dgoiXA==","lease":7587873268262123456,"version":2}\n');
  });

  it("is read back, and the last line with a key counts", () => {
    const permanent = { ...pair, lease: "0" };
    const lines = `${lineOf({ ...permanent, value: "old" as Bytes })}\n${lineOf(permanent)}`;
    expect(readLines(lines, LIMITS)).toEqual({ pairs: [{ key: pair.key, value: pair.value }], leased: 0 });
  });

  it("is read without the keys that had a lease, which are counted", () => {
    const lines = lineOf(pair) + lineOf({ ...pair, key: "negative" as Bytes, lease: "-1" });
    expect(readLines(lines, LIMITS)).toEqual({ pairs: [], leased: 2 });
  });

  it("names the line that is no pair", () => {
    const table: [string, string][] = [
      ["{", "not JSON"],
      ["[]", "not a JSON object"],
      ['{"key":"aw=="}', "a key and a value"],
      ['{"key":"k!","value":""}', "not base64"],
      [`{"key":"${btoa("k".repeat(9))}","value":""}`, "longer than 8 bytes"],
      [`{"key":"aw==","value":"${btoa("v".repeat(12))}"}`, "more than 12 bytes"],
      ['{"key":"","value":""}', "key is empty"],
      ['{"key":"aw==","value":"","lease":"7"}', "lease is not an integer"],
      ['{"key":"aw==","value":"","size":1}', "“size”"],
    ];
    for (const [line, reason] of table) expect(() => readLines(`\n${line}`, LIMITS), line).toThrow(reason);
    expect(() => readLines("\n{", LIMITS)).toThrow("line 2");
  });

  it("is stored in requests that are small enough", () => {
    const pairs = ["aaaa", "bb", "cc", "dd"].map((value) => ({ key: "k" as Bytes, value: value as Bytes }));
    expect(
      batches(pairs, { ...LIMITS, txn_operations: 2, request_bytes: 8 }).map((batch) => batch.length),
    ).toEqual([1, 2, 1]);
  });
});

describe("a link", () => {
  it("carries its key behind the fragment", () => {
    const link = writeLink("http://n/ui/", { id: "CF1", secret: "s+/=", prefix: "d2ViLw==", ends: 9 });
    expect(readInvitation(new URL(link).hash)).toEqual({
      id: "CF1",
      secret: "s+/=",
      prefix: "web/",
      ends: 9,
    });
  });

  it("is nothing when it is damaged", () => {
    for (const hash of ["", "#/keys", "#link=", "#link=!!", "#key=e30"])
      expect(readInvitation(hash)).toBeNull();
  });
});

it("sizes and times are said in words", () => {
  expect([size(1), size(1536), size(700 * 1024 * 1024)]).toEqual(["1 byte", "1.5 KiB", "700 MiB"]);
  expect([duration(0), duration(61), duration(3_600), duration(90_061)]).toEqual([
    "0 seconds",
    "1 minute 1 second",
    "1 hour",
    "1 day 1 hour",
  ]);
  expect([microseconds(900), microseconds(1_500), microseconds(2_000_000)]).toEqual([
    "900 µs",
    "1.5 ms",
    "2.0 s",
  ]);
});

it("a number is accepted as the page prints it", () => {
  expect(["170,461", " 7 ", "1,2", "0", "1e3", "-1", ""].map(parsePositive)).toEqual([
    170_461,
    7,
    null,
    null,
    null,
    null,
    null,
  ]);
  expect(["60", "60s", "5 m", "1,000s", "2d", "0s", "s", "1w"].map(parseSeconds)).toEqual([
    60,
    60,
    300,
    1_000,
    172_800,
    null,
    null,
    null,
  ]);
});

it("a difference only in the spaces of JSON is shown", () => {
  expect(comparedAs("json", bytes('{"a":1}'), bytes('{"a": 1}\r\n'))).toEqual(['{"a":1}', '{"a": 1}\r\n']);
});
