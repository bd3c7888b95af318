// Exact bytes: an edit changes only what was typed, and what cannot be seen is shown.
import { deepEqual, equal, ok } from "node:assert/strict";

import { go, isAccessible } from "../browser.js";

const LONG = Array.from({ length: 5_000 }, (_, at) => `\tline ${at} `).join(
  "\r\n",
);

/** A value, the keys that are pressed at its beginning, and what is stored then. */
const EDITS = {
  "CR LF": ["a\r\nb\r\n", "End Enter x", "a\r\nx\r\nb\r\n"],
  "mixed line ends": ["a\r\nb\nc\rd", "x", "xa\r\nb\nc\rd"],
  "tabs and spaces": [" \ta  \n", "End Enter x Tab y", " \ta  \nx\ty\n"],
  indentation: ["    a", "ArrowRight ArrowRight Backspace", "   a"],
  "a BOM and separators": [
    "\ufeffa\u2028b\u0085",
    "End x",
    "\ufeffa\u2028b\u0085x",
  ],
  JSON: [
    '{\n\t\t"a": [\n\t\t\t\n]}',
    "ArrowDown ArrowDown End ]",
    '{\n\t\t"a": [\n\t\t\t]\n]}',
  ],
  "5,000 lines": [LONG, "Control+End x", `${LONG}x`],
  "a line of 100,000 characters": [
    "long word\t".repeat(10_000),
    "x",
    `x${"long word\t".repeat(10_000)}`,
  ],
};

export async function walk({ nodes, page, check }) {
  for (const [index, [what, [before, keys, after]]] of Object.entries(
    EDITS,
  ).entries()) {
    await check(`an edit keeps ${what}`, async () => {
      await edit(nodes, page, `bytes/${index}`, before);
      for (const key of keys.split(" ")) await page.keyboard.press(key);
      await page.getByRole("button", { name: "Review and save" }).click();
      equal(await save(nodes, page, `bytes/${index}`), after);
    });
  }
  await check(
    "pasted lines end as the others do, and the value is copied as it is",
    () => pastes(nodes, page),
  );
  await check("the review shows a change that is only a CR", async () => {
    await edit(nodes, page, "bytes/cr", "a\r\nb\n");
    await page.keyboard.press("End");
    await page.keyboard.press("Backspace");
    await page.getByRole("button", { name: "Review and save" }).click();
    await page.locator(".cm-deletedChunk").getByText("⟨CR⟩").waitFor();
    equal(await save(nodes, page, "bytes/cr"), "a\nb\n");
  });
  await check("a long value leaves the tabs above it in place", async () => {
    await go(page, "keys?key=bytes%2F6");
    await page.getByRole("textbox", { name: "Value of bytes/6" }).waitFor();
    const tabs = page.getByRole("navigation", { name: "Parts of the key" });
    ok((await tabs.boundingBox()).height > 30);
    await isAccessible(page);
  });
  await check("invisible characters show in keys and values", () =>
    shows(nodes, page),
  );
}

async function edit(nodes, page, key, value) {
  await nodes.command("put", key, value);
  await go(page, `keys?key=${encodeURIComponent(key)}`);
  await page.getByRole("textbox", { name: `Value of ${key}` }).waitFor();
  await page.getByRole("button", { name: "Edit", exact: true }).click();
  await page
    .getByRole("textbox", { name: "Edit the value" })
    .and(page.locator(":focus"))
    .waitFor();
}

/** Confirms the review, and returns what the node holds then. */
async function save(nodes, page, key) {
  await page.getByRole("button", { name: "Save", exact: true }).click();
  await page.getByText("written 2 times").waitFor();
  return (await nodes.command("get", "--value-only", key)).slice(0, -1);
}

async function pastes(nodes, page) {
  await page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
  await edit(nodes, page, "bytes/pasted", "a\r\n");
  await page.evaluate(() => navigator.clipboard.writeText("x\ny\r\n"));
  await page.keyboard.press("Control+v");
  await page.getByRole("button", { name: "Review and save" }).click();
  equal(await save(nodes, page, "bytes/pasted"), "x\r\ny\r\na\r\n");
  await page.getByRole("button", { name: "Copy the value" }).click();
  equal(
    await page.evaluate(() => navigator.clipboard.readText()),
    "x\r\ny\r\na\r\n",
  );
}

async function shows(nodes, page) {
  for (const key of ["a", "a ", "a\u200b"])
    await nodes.command("put", `alike/${key}`, "b\u200b\u00a0\u202ec\t \r\n");
  await go(page, "keys?prefix=alike%2F");
  await page.getByRole("link", { name: "a\\u{200b}" }).click();
  deepEqual(await page.locator(".listing .name").allInnerTexts(), [
    "a",
    "a\\x20",
    "a\\u{200b}",
  ]);
  await page.locator(".cm-highlightTab").waitFor();
  deepEqual(await page.locator(".cm-specialChar").allInnerTexts(), [
    "U+200B",
    "U+00A0",
    "U+202E",
    "CR",
  ]);
  await isAccessible(page);
}
