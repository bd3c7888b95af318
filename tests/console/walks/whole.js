// The console covers the whole cluster, and says when it cannot. Needs the voters a and c, and the learner b.
import { equal } from "node:assert/strict";

import { go, isAccessible, signIn, until } from "../browser.js";
import { post } from "../traffic.js";

export async function walk({ nodes, browser, check }) {
  await nodes.command("role", "add", "one");
  await nodes.command("role", "grant", "one", "readwrite", "solo");
  await nodes.command("user", "add", "solo");
  await nodes.command("user", "grant-role", "solo", "one");
  const solo = {
    page: nodes.pages.c,
    key: await nodes.keyOf("solo"),
    agent: "test",
  };
  const page = await browser.page(nodes.pages.b, { hasOutages: true });
  await signIn(page, nodes.rootKey);
  const place = { nodes, browser, page, solo };
  await check(
    "the history and the audit log name a writer on another member",
    () => audits(place),
  );
  await check("a user with one key restores it, and sees it change", () =>
    restores(place),
  );
  await check(
    "a page says that its member is silent, and the audit log that it is missing",
    () => stalls(place),
  );
  await page.context().close();
}

async function audits({ page, solo }) {
  const put = { key: btoa("solo"), value: btoa("first") };
  await until(async () => (await post(solo, "/v1/kv/put", put)) === 200);
  await go(page, "keys?key=solo&view=history");
  await page.getByText("solo ·").waitFor();
  await go(page, "audit");
  await page.getByLabel("Show only lines with this text").fill('write "solo"');
  // The grant and the put, without the leader's copy of the put.
  await page.getByText("2 lines. Searched 3 of 3 members").waitFor();
  await page
    .getByRole("row", { name: /solo CF\w+ put .* 127\.0\.0\.1:\d+ c$/ })
    .waitFor();
  await isAccessible(page);
  await page.getByLabel("Show only lines with this text").fill("member demote");
  await page.getByRole("cell", { name: /^\d+ \(b\)$/ }).waitFor();
}

async function restores({ nodes, browser, solo }) {
  const page = await browser.page(solo.page);
  await signIn(page, solo.key);
  await go(page, "keys?key=solo");
  await page.getByRole("textbox", { name: "Value of solo" }).waitFor();
  await nodes.command("del", "solo");
  await page.getByRole("link", { name: "View its history" }).click();
  await page.getByRole("button", { name: "Restore" }).click();
  await page.getByRole("button", { name: "Save", exact: true }).click();
  await page.getByText("current").waitFor();
  equal(await nodes.command("get", "--value-only", "solo"), "first\n");
  await page.context().close();
}

/** Without b and c there is no quorum. */
async function stalls({ nodes, browser, page }) {
  await go(page, "overview");
  await page.getByRole("row", { name: /^c / }).waitFor();
  const silent = page.getByText("This member does not respond.");
  const resume = nodes.suspend("b", "c");
  try {
    const link = await nodes.command("ui", "--print");
    const other = await browser.page(link.trim(), { hasOutages: true });
    await other.getByRole("link", { name: "Audit" }).click();
    await other.getByText("Searched 1 of 3 members").waitFor();
    await other.getByText("The lines of c are missing").waitFor();
    await other.context().close();
    await silent.waitFor();
    await page.getByRole("row", { name: /^c / }).waitFor();
    await isAccessible(page);
  } finally {
    resume();
  }
  await silent.waitFor({ state: "detached" });
}
