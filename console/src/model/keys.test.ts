import { describe, expect, it } from "vitest";

import {
  bytesFromBase64,
  bytesFromPercent,
  bytesFromText,
  percentFromBytes,
  readable,
  textFromBytes,
  type Bytes,
} from "./bytes";
import { crumbsOf, folderOf, rowOf } from "./folders";
import {
  EVERYTHING,
  contains,
  isAllowed,
  keysWithPrefix,
  oneKey,
  prefixOf,
  rangeInWords,
  type Permission,
} from "./ranges";

const bytes = (text: string) => text as Bytes;

describe("bytes", () => {
  it("come back from text and from a URL", () => {
    for (const text of ["", "a/b", "ключ", "\u0000\u007f", "%2F"]) {
      expect(textFromBytes(bytesFromText(text))).toBe(text);
      expect(bytesFromPercent(percentFromBytes(bytesFromText(text)))).toBe(bytesFromText(text));
    }
  });

  it("are readable also when they are no text", () => {
    expect(readable(bytesFromBase64("AP9r"))).toBe("\\x00\\xffk");
    expect(readable(bytesFromText("é\n"))).toBe("é\\x0a");
    const keys = ["a b", "a ", " a", "a  b", "a\u200b", "a\u00a0b", "a\\x20"];
    expect(keys.map((key) => readable(bytesFromText(key))).join("|")).toBe(
      String.raw`a b|a\x20|\x20a|a\x20\x20b|a\u{200b}|a\u{a0}b|a\\x20`,
    );
  });
});

describe("a range", () => {
  it("has the keys with a prefix, and no others", () => {
    expect(keysWithPrefix(bytes("web/")).end).toBe("web0");
    expect(keysWithPrefix(bytes("a\xff")).end).toBe("b");
    expect(keysWithPrefix(bytes("\xff\xff")).end).toBe("\0");
    expect(keysWithPrefix(bytes(""))).toEqual(EVERYTHING);
    expect(contains(keysWithPrefix(bytes("a\xff")), bytes("a\xffz"))).toBe(true);
    expect(contains(keysWithPrefix(bytes("a")), bytes("b"))).toBe(false);
  });

  it("is said as people write it", () => {
    expect(prefixOf(keysWithPrefix(bytes("web/")))).toBe("web/");
    expect(rangeInWords(keysWithPrefix(bytes("web/")))).toBe("web/*");
    expect(rangeInWords(EVERYTHING)).toBe("every key");
    expect(rangeInWords(oneKey(bytes("a")))).toBe("a");
    expect(rangeInWords(oneKey(bytes("web/*")))).toBe("only “web/*”");
    expect(rangeInWords({ key: bytes("a"), end: bytes("c") })).toBe("a to c");
  });

  it("is allowed when permissions together cover it", () => {
    const grant = (permission: Permission["permission"], key: string, end: string) => ({
      permission,
      key: bytes(key),
      end: bytes(end),
    });
    const granted = [grant("readwrite", "m", "t"), grant("read", "a", "m"), grant("write", "x", "")];
    expect(isAllowed(granted, "read", { key: bytes("b"), end: bytes("s") })).toBe(true);
    expect(isAllowed(granted, "write", { key: bytes("b"), end: bytes("s") })).toBe(false);
    expect(isAllowed(granted, "read", { key: bytes("b"), end: bytes("u") })).toBe(false);
    expect(isAllowed(granted, "write", oneKey(bytes("x")))).toBe(true);
    expect(isAllowed(granted, "write", oneKey(bytes("xa")))).toBe(false);
    expect(isAllowed([grant("read", "\0", "\0")], "read", EVERYTHING)).toBe(true);
    expect(isAllowed(granted, "read", EVERYTHING)).toBe(false);
  });
});

describe("folders", () => {
  const slash = bytes("/");

  it("have the keys whose names they begin", () => {
    expect(rowOf(bytes("a/b/c"), bytes("a/"), slash)).toBe("a/b/");
    expect(rowOf(bytes("a/b"), bytes("a/"), slash)).toBe("a/b");
    expect(rowOf(bytes("a/b/c"), bytes("a/"), bytes(""))).toBe("a/b/c");
  });

  it("lead up to the top and no further", () => {
    expect(folderOf(bytes("a/b/c"), bytes(""), slash)).toBe("a/b/");
    expect(folderOf(bytes("a/b/"), bytes(""), slash)).toBe("a/");
    expect(folderOf(bytes("a/"), bytes(""), slash)).toBe("");
    expect(folderOf(bytes("a/b/"), bytes("a/b/"), slash)).toBe("a/b/");
    expect(folderOf(bytes("/"), bytes(""), slash)).toBe("");
  });

  it("are named from the top", () => {
    const crumbs = crumbsOf(bytes("a/b/c"), bytes("a/"), slash);
    expect(crumbs).toEqual([
      { name: "b/", prefix: "a/b/" },
      { name: "c", prefix: "a/b/c" },
    ]);
  });
});
