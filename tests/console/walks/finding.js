// Sizes by prefix, and search in keys and values. Needs the user ann, who may read `config/`.
import { deepEqual, equal } from "node:assert/strict";

import { choose, go, isAccessible } from "../browser.js";

/** More than two pages of the node's. */
const KEYS = 2_500;

export async function walk({ nodes, browser, page, check }) {
  const base64 = (text) => Buffer.from(text).toString("base64");
  const lines = Array.from({ length: KEYS }, (_, at) => {
    const key = `big/${at % 5 === 0 ? "a" : "b"}/${String(at).padStart(4, "0")}`;
    const value = at % 20 === 1 ? "<b>Needle</b>" : "0123456789abc";
    return `{"key":"${base64(key)}","value":"${base64(value)}"}\n`;
  });
  await nodes.command("import", nodes.write("big.jsonl", lines.join("")));
  await check("sizes are summed by prefix, and lead into it", async () => {
    await go(page, "keys");
    await choose(page, "Size by prefix…");
    await page
      .getByRole("row", { name: "big/ 2,500 56 KiB" })
      .getByRole("link")
      .click();
    await page.getByText("56 KiB in 2,500 keys").waitFor();
    deepEqual(await rows(page), [
      "big/b/\t2,000\t45 KiB",
      "big/a/\t500\t11 KiB",
    ]);
    await isAccessible(page);
    await page.keyboard.press("Escape");
  });
  await check(
    "a search goes on at the revision at which it began",
    async () => {
      await search(page, "needle");
      await page.getByText(/^100 matches .* there are more/).waitFor();
      equal((await rows(page))[0], "big/b/0001\t<b>Needle</b>");
      await isAccessible(page);
      await nodes.command("put", "big/z", "needle");
      await page.getByRole("button", { name: "Next matches" }).click();
      await page.getByText(/^25 matches/).waitFor();
      await page.getByRole("link", { name: "big/b/2481" }).click();
      await page
        .getByRole("textbox", { name: "Value of big/b/2481" })
        .waitFor();
    },
  );
  await check("both stay within what a user may read", async () => {
    await nodes.command("put", "config/found", "a needle");
    await nodes.command("role", "grant", "web", "read", "big/b/0001");
    const link = await nodes.command(
      "ui",
      "--print",
      "--credentials",
      await nodes.credentialsOf("ann"),
    );
    const limited = await browser.page(link.trim());
    await limited.getByRole("link", { name: "Keys", exact: true }).click();
    await search(limited, "needle");
    await limited
      .getByText(/^2 matches .* Only the keys that you may read/)
      .waitFor();
    deepEqual(await rows(limited), [
      "big/b/0001\t<b>Needle</b>",
      "config/found\ta needle",
    ]);
    await limited.keyboard.press("Escape");
    await choose(limited, "Size by prefix…");
    await limited.getByRole("row", { name: "big/ 1 23 bytes" }).waitFor();
    await limited.context().close();
  });
}

async function search(page, text) {
  await choose(page, "Search in keys and values…");
  await page.getByLabel("Text to find").fill(text);
  await page.keyboard.press("Enter");
}

async function rows(page) {
  const texts = await page.locator(".found tbody tr").allInnerTexts();
  return texts.map((text) => text.trim());
}
