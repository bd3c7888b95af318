import { describe, expect, it } from "vitest";

import OBJECTS from "../../../../tests/kubernetes/objects.jsonl?raw";
import UNUSUAL from "../../../../tests/kubernetes/unusual.jsonl?raw";
import { bytesFromBase64, type Bytes } from "../bytes";
import { formatOf, sharedFormat } from "../values";
import { decodeObject } from ".";
import { isText } from "./text";

function records<T>(file: string): (T & { bytes: Bytes })[] {
  const parsed = JSON.parse(`[${file.trim().replaceAll("\n", ",")}]`) as (T & { value: string })[];
  return parsed.map((record) => ({ ...record, bytes: bytesFromBase64(record.value) }));
}

const RECORDED = records<{ key: string; kubectl: unknown }>(OBJECTS);
const KEY = "key" as Bytes;

function stored(resource: string): Bytes {
  const record = RECORDED.find(({ key }) => key.startsWith(`/registry/${resource}/`));
  if (record === undefined) throw new Error(`no ${resource} were recorded`);
  return record.bytes;
}

function withSpec(spec: string): Bytes {
  return `{"apiVersion":"v1","kind":"A","spec":${spec}}` as Bytes;
}

/** Drops the members that are null, as the recorder does. */
function withoutNulls(this: unknown, _: string, value: unknown): unknown {
  return value === null && !Array.isArray(this) ? undefined : value;
}

describe("a Kubernetes object", () => {
  it.each(RECORDED)("at $key is shown as kubectl shows it", ({ bytes, kubectl }) => {
    const shown: unknown = JSON.parse(decodeObject(bytes) ?? "", withoutNulls);
    if (!bytes.startsWith("k8s:enc:")) expect(shown).toEqual(kubectl);
    else expect(shown).toMatchObject({ encrypted: { provider: "aescbc", name: "first" } });
  });

  it.each(records<{ case: string; shown: string | null }>(UNUSUAL))("$case", ({ bytes, shown }) => {
    expect(decodeObject(bytes)).toBe(shown);
  });

  it("keeps all 64 bits of a number", () => {
    for (const resource of ["controllerrevisions", "test.example"])
      expect(decodeObject(stored(resource))).toContain("9007199254740993");
  });

  it("that is damaged gives JSON or nothing", () => {
    for (const { bytes } of RECORDED) {
      for (let at = 0; at < bytes.length; at += bytes.length >> 4) {
        for (const damaged of [bytes.slice(0, at), `${bytes.slice(0, at)}\xff${bytes.slice(at + 1)}`])
          expect(JSON.parse(decodeObject(damaged as Bytes) ?? "{}")).toBeTypeOf("object");
      }
    }
  });

  it("is not decoded beyond the limits of size", () => {
    expect(decodeObject(withSpec(`"${"a".repeat(3 << 20)}"`))).not.toBeNull();
    expect(decodeObject(withSpec(`"${"a".repeat(4 << 20)}"`))).toBeNull();
    expect(decodeObject(withSpec(`${"[".repeat(90)}${"0,".repeat(100_000)}0${"]".repeat(90)}`))).toBeNull();
  });

  it("tells invalid UTF-8 from an encoded replacement character", () => {
    const values = ["", "\xc3\xa9", "\xef\xbf\xbd", "\xff", "\xef\xbf", "\xe2\xef\xbf\xbd", "\xed\xa0\x80"];
    expect(values.filter((value) => isText(value as Bytes))).toEqual(values.slice(0, 3));
  });

  it("is compared in decoded form, unless that would hide the difference", () => {
    const [pod, secret] = [stored("pods"), stored("secrets")];
    expect(formatOf(KEY, pod)).toBe("kubernetes");
    expect(formatOf(KEY, withSpec("1"))).toBe("json");
    expect(sharedFormat(KEY, [pod, secret], "text")).toBe("kubernetes");
    expect(sharedFormat(KEY, [pod, pod.slice(0, 99) as Bytes], "text")).toBe("hex");
    // A further field of the envelope is not shown.
    expect(sharedFormat(KEY, [pod, `${pod}\x28\x01` as Bytes], "text")).toBe("hex");
  });
});
