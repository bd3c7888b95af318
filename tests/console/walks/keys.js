// Keys: making, editing, history, folders, the past, and moving them in and out.
import { readFile } from "node:fs/promises";

import { choose, go, isAccessible } from "../browser.js";

const MANY = 3_000;
/** How many keys the console reads at once. */
const PAGE = 1_000;

export async function walk({ nodes, page, check }) {
  await check("a key is created", async () => {
    await go(page, "keys");
    await page.getByText("There are no keys here").waitFor();
    await isAccessible(page);
    await page.keyboard.press("n");
    await page.getByLabel("Key", { exact: true }).fill("config/web/motd");
    await page.getByLabel("Value").fill("one\ntwo\nthree");
    await page.getByRole("button", { name: "Create" }).click();
    await page
      .getByRole("textbox", { name: "Value of config/web/motd" })
      .getByText("three")
      .waitFor();
  });
  await check("two changes of one key are merged", () =>
    editsWithConflict(nodes, page),
  );
  await check("its history shows each version, and restores one", () =>
    restores(page),
  );
  await check("a deleted key comes back from its history", () =>
    revives(nodes, page),
  );
  await check("changes are marked as they happen", async () => {
    await go(page, "keys?prefix=config%2Fweb%2F");
    await page.getByText("live", { exact: true }).waitFor();
    await nodes.command("put", "config/web/new", "1");
    await page.getByRole("button", { name: "1 change: show" }).click();
    await page.getByRole("link", { name: /^new/ }).waitFor();
  });
  await check("the past is shown as it was, and cannot be changed", () =>
    travels(page),
  );
  await check(
    `${MANY} keys are imported, scrolled through, searched and exported`,
    () => movesMany(page),
  );
  await check("many keys are deleted after they were counted", async () => {
    await page.getByLabel("Search keys").fill("");
    await choose(page, "Delete many keys…");
    await page.getByLabel("Type 3,000 to confirm").fill("3,000");
    await isAccessible(page);
    await page.getByRole("button", { name: "Delete them" }).click();
    await page.getByText("There are no keys here").waitFor();
  });
}

async function editsWithConflict(nodes, page) {
  await page.keyboard.press("e");
  const editor = page.getByRole("textbox", { name: "Edit the value" });
  await editor.click();
  await page.keyboard.press("Control+Home");
  await page.keyboard.type("mine ");
  await nodes.command("put", "config/web/motd", "theirs one\ntwo\nTHREE");
  await page.getByRole("button", { name: "Review and save" }).click();
  await isAccessible(page);
  await page.getByRole("button", { name: "Save", exact: true }).click();
  await page
    .getByText("Another client changed this key while you were editing it")
    .waitFor();
  await isAccessible(page);
  await page.getByRole("button", { name: "Mine" }).click();
  await page
    .getByRole("button", { name: "Continue with the merged value" })
    .click();
  await page.getByRole("button", { name: "Review and save" }).click();
  await page.getByRole("button", { name: "Save", exact: true }).click();
  await page.getByText("written 3 times").waitFor();
  const stored = await nodes.command("get", "config/web/motd");
  if (!stored.endsWith("mine one\ntwo\nTHREE\n"))
    throw new Error(`stored is ${stored}`);
}

async function restores(page) {
  await page.keyboard.press("h");
  const versions = page
    .getByRole("list", { name: "Versions" })
    .getByRole("button");
  await versions.nth(2).click();
  await page.getByText("root ·").first().waitFor();
  await isAccessible(page);
  await page.getByRole("button", { name: "Restore" }).click();
  await page.getByRole("button", { name: "Save", exact: true }).click();
  await versions.nth(3).waitFor();
}

async function revives(nodes, page) {
  await nodes.command("put", "lost", "treasure");
  await nodes.command("del", "lost");
  await go(page, "keys?key=lost");
  await page.getByRole("link", { name: "View its history" }).click();
  await page.getByText("Deleted at revision").waitFor();
  await page.getByRole("button", { name: "Restore" }).click();
  await page.getByRole("button", { name: "Save", exact: true }).click();
  await page.getByText("current").waitFor();
  if (!(await nodes.command("get", "lost")).includes("treasure"))
    throw new Error("it is not there");
}

async function travels(page) {
  await go(page, "keys");
  await choose(page, "View or compare past revisions");
  await isAccessible(page);
  await page.getByLabel("At revision").fill("2");
  await page.getByRole("button", { name: "View revision" }).click();
  await page.getByText("the store as it was at revision 2").waitFor();
  await page.getByRole("link", { name: "config/" }).waitFor();
  if ((await page.getByRole("link", { name: "lost" }).count()) > 0)
    throw new Error("a later key is there");
  if (await page.getByRole("button", { name: "New key" }).isVisible())
    throw new Error("it offers to write");
  await isAccessible(page);
  await page
    .getByRole("button", { name: "Back to the current revision" })
    .click();
  await choose(page, "View or compare past revisions");
  await page.getByLabel("From revision").fill("2");
  await page.getByRole("button", { name: "Compare" }).click();
  await page.getByRole("button", { name: /motd.*changed/ }).click();
  await page.getByRole("textbox", { name: "What changed" }).waitFor();
  await page
    .getByRole("button", { name: "Restore the earlier value" })
    .waitFor();
  await isAccessible(page);
}

async function movesMany(page) {
  const base64 = (text) => Buffer.from(text).toString("base64");
  const name = (index) => `many/${String(index).padStart(5, "0")}`;
  const lines = Array.from(
    { length: MANY },
    (_, index) => `{"key":"${base64(name(index))}","value":"dg=="}\n`,
  );
  lines.push(`{"key":"${base64("many/lock/7")}","value":"","lease":7}\n`);
  await go(page, "keys?prefix=many%2F");
  await choose(page, "Import…");
  await page.getByLabel("File with a line").setInputFiles({
    name: "many",
    mimeType: "",
    buffer: Buffer.from(lines.join("")),
  });
  await page.getByText("Skipped: 1 key that had a lease").waitFor();
  await page.getByRole("button", { name: "Store 3,000 keys" }).click();
  await page.getByText("Finished: 3,000 of 3,000 keys stored").waitFor();
  await page.keyboard.press("Escape");
  await page.locator("dialog").waitFor({ state: "detached" });

  await page.getByRole("link", { name: "00000" }).focus();
  // The list is read as one scrolls: its end is further away each time.
  for (let end = PAGE; end <= MANY; end += PAGE) {
    await page.keyboard.press("End");
    await page.locator(`li[data-row="${end - 1}"]:focus-within`).waitFor();
    if (end < MANY) await page.locator(`li[data-row="${end}"]`).waitFor();
  }
  await page.getByLabel("Search keys").fill("0123");
  await page.getByText("10 keys").waitFor();

  await choose(page, "Export…");
  const download = page.waitForEvent("download");
  await page.getByRole("button", { name: "Export", exact: true }).click();
  const exported = await readFile(await (await download).path(), "utf8");
  if (exported.split("\n").length !== MANY + 1)
    throw new Error("the export is not whole");
}
