// `chainfire ui`: the node's address, users who are not root, forwarded ports, and reloads.
import { deepEqual, equal, ok } from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { request } from "node:http";

import { go, signIn, until } from "../browser.js";
import { forward, post, sessionOf } from "../traffic.js";

export async function walk(place) {
  const { nodes, browser, address, check } = place;
  const ui = async (...flags) =>
    (await nodes.command("ui", "--print", ...flags)).trim();
  await check(
    "the link leads to the node's own port, and outlasts a reload",
    async () => {
      const link = await ui();
      ok(link.startsWith(`${address}#key=`), link);
      await reloads(await browser.page(link), "root");
    },
  );
  await check(
    "a user who is not root gets a link without their secret",
    async () => {
      const file = await nodes.credentialsOf("ann");
      const link = await ui("--credentials", file);
      const secret = /secret_access_key = "(.*)"/.exec(
        readFileSync(file, "utf8"),
      )[1];
      ok(!Buffer.from(link.split("#key=")[1], "base64url").includes(secret));
      await reloads(await browser.page(link), "ann");
    },
  );
  await check("every member refuses a link that was signed out", async () => {
    await endsEverywhere(place, await ui());
    // Signing out is a write, but not one that read-only mode refuses.
    const link = await ui("--credentials", await nodes.credentialsOf("ann"));
    await nodes.command("read-only", "on");
    await endsEverywhere(place, link);
    await nodes.command("read-only", "off");
  });
  await check("a restricted user's link expires on the node", async () => {
    const file = await nodes.credentialsOf("ann");
    const link = await ui("--credentials", file, "--for", "1s");
    await until(async () => (await readWith(link, address)) === 403);
    const page = await browser.page(link);
    await page.getByText("This session has expired").waitFor();
    await page.context().close();
  });
  await check(
    "a typed secret outlasts a reload without being stored",
    async () => {
      const page = await browser.page(address);
      await signIn(page, nodes.rootKey);
      await page.getByRole("heading", { name: "Nodes" }).waitFor();
      const stored = await page.evaluate(() =>
        JSON.stringify([{ ...sessionStorage }, { ...localStorage }]),
      );
      ok(!stored.includes(nodes.rootKey.secret));
      await reloads(page, "root");
    },
  );
  await check(
    "a tab that is restored after the idle time is signed out",
    async () => {
      const page = await browser.page(await ui());
      await page.getByRole("heading", { name: "Nodes" }).waitFor();
      await page.goto(new URL("/livez", address).href);
      await page.clock.install({ time: Date.now() + 16 * 60_000 });
      await page.goto(address);
      await page.getByText("after 15 minutes of inactivity").waitFor();
      await page.context().close();
    },
  );
  const signed = await check("the console works through a forwarded port", () =>
    forwards(place, ui),
  );
  await check(
    "its requests are refused under a foreign name, and by another node",
    async () => {
      const other = new URL(nodes.pages.b).host;
      const { host } = new URL(address);
      deepEqual(
        [
          await statusOf(host, signed),
          await statusOf(host, { ...signed, host: "rebound.test:80" }),
          await statusOf(other, signed),
          await statusOf(other, { ...signed, "x-chainfire-host": other }),
        ],
        [200, 403, 403, 403],
      );
    },
  );
}

function readWith(link, page) {
  const client = { page, key: sessionOf(link), agent: "test" };
  return post(client, "/v1/kv/range", { key: btoa("config/web/motd") });
}

async function endsEverywhere({ nodes, browser }, link) {
  equal(await readWith(link, nodes.pages.b), 200);
  const page = await browser.page(link);
  await page.getByRole("button", { name: "Sign out" }).click();
  await page.getByText("You have signed out.", { exact: true }).waitFor();
  await page.context().close();
  for (const member of Object.values(nodes.pages))
    await until(async () => (await readWith(link, member)) === 403);
}

/** Reloads a page that is signed in, signs out, and reloads again. */
async function reloads(page, user) {
  await page.getByRole("navigation", { name: "Pages" }).waitFor();
  await go(page, "keys?key=config%2Fweb%2Fmotd");
  await page.reload();
  await page
    .getByRole("textbox", { name: "Value of config/web/motd" })
    .waitFor();
  await page.getByRole("banner").getByText(user, { exact: true }).waitFor();
  await page.getByRole("button", { name: "Sign out" }).click();
  await page.getByText("You have signed out.").waitFor();
  await page.reload();
  await page.getByLabel("Access key ID").waitFor();
  await page.context().close();
}

/** Writes a key through a tunnel. Returns the headers of a request that went through it. */
async function forwards({ nodes, browser, address }, ui) {
  const tunnel = await forward(address);
  const page = await browser.page(
    await ui("--http-endpoint", `localhost:${tunnel.address().port}`),
  );
  await page.getByRole("heading", { name: "Nodes" }).waitFor();
  const [asked] = await Promise.all([
    page.waitForRequest("**/v1/whoami"),
    page.reload(),
  ]);
  const headers = await asked.allHeaders();
  await page.getByRole("link", { name: "Keys", exact: true }).click();
  await page.getByRole("button", { name: "New key" }).click();
  await page.getByLabel("Key", { exact: true }).fill("tunnel");
  await page.getByLabel("Value").fill("through");
  await page.getByRole("button", { name: "Create" }).click();
  await page.getByRole("textbox", { name: "Value of tunnel" }).waitFor();
  equal(await nodes.command("get", "--value-only", "tunnel"), "through\n");
  await page.context().close();
  tunnel.close();
  return headers;
}

async function statusOf(node, headers) {
  const [response] = await once(
    request(`http://${node}/v1/whoami`, { headers, agent: false }).end(),
    "response",
  );
  return response.resume().statusCode;
}
