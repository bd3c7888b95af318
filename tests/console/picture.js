// Makes the README's picture of the console, after `npm ci`:
//
//   node tests/console/picture.js BINARY "$(command -v chromium)"
import { fileURLToPath } from "node:url";

import { Browser, go, signIn } from "./browser.js";
import { Nodes } from "./nodes.js";

const PICTURE = new URL("../../docs/figures/console.png", import.meta.url);
const KEYS = {
  "config/web/certificates/expiry": "2027-03-01",
  "config/web/database": "postgres://db-1.internal:5432/shop",
  "config/web/features/checkout": "on",
  "config/web/log-level": "info",
  "config/web/motd": "Maintenance on Sunday, 02:00 UTC",
  "config/web/replicas": "6",
  "config/web/server": JSON.stringify({
    listen: "0.0.0.0:8443",
    workers: 16,
    upstreams: ["10.0.1.11", "10.0.1.12"],
    http2: true,
  }),
};

const [binary, chromium] = process.argv.slice(2);
const nodes = new Nodes(binary);
const browser = new Browser();
try {
  const { page: address } = await nodes.start("a");
  for (const [key, value] of Object.entries(KEYS))
    await nodes.command("put", key, value);
  await browser.open(chromium);
  const page = await browser.page(address, {
    viewport: { width: 1040, height: 540 },
  });
  await signIn(page, nodes.rootKey);
  await go(page, "keys?key=config%2Fweb%2Fserver");
  await page.getByText("upstreams").waitFor();
  await page.getByText("live", { exact: true }).waitFor();
  await page.getByText("7 keys").waitFor();
  await page.screenshot({ path: fileURLToPath(PICTURE) });
} finally {
  await browser.close();
  await nodes.stop();
}
