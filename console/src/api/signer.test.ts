import { describe, expect, it } from "vitest";

import { bytesFromText, type Bytes } from "../model/bytes";
import { Signer, deriveSession, encodeQuery, type Unsigned } from "./signer";

// AWS's documented examples for S3, whose paths are encoded once as ours are:
// https://docs.aws.amazon.com/AmazonS3/latest/API/sig-v4-header-based-auth.html
const CREDENTIALS = { id: "AKIAIOSFODNN7EXAMPLE", secret: "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY" };
const AT = new Date("2013-05-24T00:00:00Z");
const signer = new Signer("examplebucket.s3.amazonaws.com", "us-east-1", CREDENTIALS, "s3");

async function signatureOf(request: Partial<Unsigned>): Promise<string> {
  const whole = { method: "GET", path: "/", query: [], headers: {}, body: null, ...request };
  const headers = await signer.sign(whole, AT);
  return (headers["authorization"] ?? "").split("Signature=")[1] ?? "";
}

describe("a signature", () => {
  it("covers the headers", async () => {
    expect(await signatureOf({ path: "/test.txt", headers: { range: "bytes=0-9" } })).toBe(
      "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41",
    );
  });

  it("covers a query, also one without a value", async () => {
    const query = [
      ["prefix", bytesFromText("J")],
      ["max-keys", bytesFromText("2")],
    ] satisfies Unsigned["query"];
    expect(await signatureOf({ query })).toBe(
      "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7",
    );
    expect(await signatureOf({ query: [["lifecycle", "" as Bytes]] })).toBe(
      "fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543",
    );
  });

  it("covers a body", async () => {
    const body = new TextEncoder().encode("Welcome to Amazon S3.");
    const headers = await signer.sign({ method: "PUT", path: "/a", query: [], headers: {}, body }, AT);
    expect(headers["x-amz-content-sha256"]).toBe(
      "44ce7dd67c959e0d3524ffac1771dfbba87d2b6b4b4e99e42034a8b803f8b072",
    );
    expect(headers["authorization"]).toContain("SignedHeaders=host;x-amz-content-sha256;x-amz-date");
    expect(headers).not.toHaveProperty("host");
  });
});

it("a session has the secret that the node derives", async () => {
  expect(await deriveSession({ id: "CF1", secret: "secret" }, 9, "7")).toEqual({
    id: "CF1.9.7",
    secret: "558994dbbcbc0683e70af6a66ab205c86c90b5f0f5d704e33bf13c0aa75c9a0d",
  });
});

it("a query keeps bytes that are no text, and is sorted", () => {
  const query = encodeQuery([
    ["prefix", "\xff /é" as Bytes],
    ["after", bytesFromText("é*")],
  ]);
  expect(query).toBe("after=%C3%A9%2A&prefix=%FF%20%2F%E9");
});
