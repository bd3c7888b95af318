// Access: users, roles and keys; what a user with few rights and a guest with a link see; the audit log.
import { go, isAccessible, signIn } from "../browser.js";

export async function walk({ browser, address, page, check }) {
  await check("a role, a user and a key are made", () => makesUser(page));
  const key = await check("the new key is shown once", async () => {
    await page.getByRole("button", { name: "New access key for ann" }).click();
    await page.getByRole("button", { name: "Create access key" }).click();
    const text = await page
      .getByLabel("the new access key", { exact: true })
      .innerText();
    await isAccessible(page);
    await page.keyboard.press("Escape");
    const field = (name) => new RegExp(`${name} = "(.*)"`).exec(text)[1];
    return { id: field("access_key_id"), secret: field("secret_access_key") };
  });
  await check("the page says who may do what with a key", async () => {
    await go(page, "access?view=question");
    await page.getByLabel("Key", { exact: true }).fill("config/web/motd");
    await page
      .getByRole("row", { name: /^ann yes the role web grants it no/ })
      .waitFor();
    await isAccessible(page);
  });
  await check("a user with few rights is offered only what they may do", () =>
    limits(browser, address, key),
  );
  await check(
    "a read-only link shows one prefix, and its secret leaves the address",
    () => shares(browser, page),
  );
  await check("the audit log shows changes and refusals", async () => {
    await go(page, "audit");
    await page
      .getByRole("row", { name: /root.*role grant/ })
      .first()
      .waitFor();
    await page.getByLabel("Show only lines with this text").fill("user add");
    await page.getByRole("button", { name: "Refusals" }).click();
    await page.getByLabel("Show only lines with this text").fill("");
    await page.getByText("signature does not match").first().waitFor();
    await isAccessible(page);
  });
}

async function makesUser(page) {
  await go(page, "access?view=roles");
  await page.getByRole("button", { name: "New role" }).click();
  await page.getByLabel("Name").fill("web");
  await page.getByRole("button", { name: "Create" }).click();
  await page.getByRole("button", { name: "Grant permission to web" }).click();
  await page.getByLabel("Prefix").fill("config/");
  await isAccessible(page);
  await page.getByRole("button", { name: "Grant", exact: true }).click();
  await page
    .getByRole("button", { name: "Revoke config/* from web" })
    .waitFor();
  await isAccessible(page);
  await page.getByRole("link", { name: "Users" }).click();
  await page.getByRole("button", { name: "New user" }).click();
  await page.getByLabel("Name").fill("ann");
  await page.getByRole("button", { name: "Create" }).click();
  await page.getByRole("button", { name: "Roles of ann" }).click();
  await page.getByLabel("web").check();
  await page.getByRole("button", { name: "Save" }).click();
  await page.getByRole("row", { name: /^ann web/ }).waitFor();
  await isAccessible(page);
}

async function limits(browser, address, key) {
  const page = await browser.page(address);
  await signIn(page, key);
  await page.getByRole("navigation", { name: "Pages" }).waitFor();
  if ((await page.getByRole("link", { name: "Access" }).count()) > 0)
    throw new Error("Access is offered");
  await go(page, "keys");
  await page.getByRole("link", { name: "config/*" }).click();
  await page.getByRole("link", { name: "web/", exact: true }).first().click();
  await page.getByRole("link", { name: /^motd/ }).click();
  await page.getByRole("textbox", { name: "Value of" }).waitFor();
  if (await page.getByRole("button", { name: "Edit" }).isVisible())
    throw new Error("writing is offered");
  await isAccessible(page);
  await page.context().close();
}

async function shares(browser, page) {
  await go(page, "keys?prefix=config%2F");
  await page.getByText("More", { exact: true }).click();
  await page.getByRole("button", { name: "Share a read-only link" }).click();
  await page.getByRole("button", { name: "Create link" }).click();
  const link = await page.getByLabel("the link", { exact: true }).innerText();
  await page.keyboard.press("Escape");
  const guest = await browser.page(link.trim());
  await guest.getByRole("link", { name: "web/" }).click();
  if (new URL(guest.url()).hash.includes("link="))
    throw new Error("the secret is in the address");
  await guest.getByRole("link", { name: /^motd/ }).click();
  await guest.getByRole("textbox", { name: "Value of" }).waitFor();
  await guest.getByText(/^expires in/).waitFor();
  if ((await guest.getByRole("navigation", { name: "Pages" }).count()) > 0)
    throw new Error("other pages are offered");
  await isAccessible(guest);
  guest.once("dialog", (question) => question.accept());
  await guest.getByRole("button", { name: "Sign out" }).click();
  await guest.getByText("You have signed out.", { exact: true }).waitFor();
  await guest.goto(link.trim());
  await guest.getByText("This session has expired or was signed out").waitFor();
  await guest.context().close();
}
