import { mkdirSync } from "node:fs";
import { fileURLToPath } from "node:url";
import type { Page } from "playwright-core";
import {
  sampleCluster,
  sampleRepair,
  sampleSignedOut,
} from "../../control/dashboard/testing/sample-cluster.ts";
import { serveSample } from "../../control/dashboard/testing/sample-server-io.ts";
import { waitFor } from "../harness/wait-io.ts";
import { desk, launchBrowser, phone, type View, visit } from "./browser-io.ts";

/**
 * `npm run dev -- pictures`: takes the screenshots for the documentation, with a sample cluster.
 */

interface Picture {
  readonly name: string;
  readonly path: string;
  readonly of?: typeof sampleCluster;
  readonly view?: View;
}

const pictures: readonly Picture[] = [
  { name: "overview", path: "/" },
  { name: "overview-dark", path: "/", view: { ...desk, theme: "dark" } },
  { name: "overview-phone", path: "/", view: phone },
  { name: "repair", path: "/", of: sampleRepair },
  { name: "volumes", path: "/volumes" },
  { name: "volume", path: "/volumes/postgres-main" },
  { name: "attach", path: "/volumes/postgres-main/attach" },
  { name: "create-volume", path: "/create-volume" },
  { name: "bricks", path: "/bricks" },
  { name: "hosts", path: "/hosts" },
  { name: "backups", path: "/backups" },
  { name: "mirrors", path: "/mirrors" },
  { name: "events", path: "/events" },
  { name: "users", path: "/access" },
  { name: "sign-in", path: "/", of: sampleSignedOut },
];

const idleMsMin = 500;

/** Playwright's own "networkidle" never comes, because the page keeps /v1/live open. */
function watchRequests(page: Page): () => boolean {
  let [openCount, changedAtMs] = [0, 0];
  const count = (change: number) => (request: { url(): string }) => {
    if (!request.url().endsWith("/v1/live")) openCount += change;
    changedAtMs = performance.now();
  };
  page.on("request", count(1)).on("response", count(-1));
  return () => openCount === 0 && performance.now() - changedAtMs > idleMsMin;
}

const folder = fileURLToPath(new URL("../../docs/pictures/dashboard", import.meta.url));
mkdirSync(folder, { recursive: true });
const server = await serveSample(sampleCluster());
const browser = await launchBrowser();
for (const { name, path, of = sampleCluster, view = desk } of pictures) {
  server.show(of());
  const { page, context } = await visit(browser, view);
  const isIdle = watchRequests(page);
  await page.goto(`${server.url}${path}`);
  await page.locator("h1").waitFor();
  await waitFor(`${name} has loaded`, isIdle);
  await page.screenshot({ path: `${folder}/${name}.png` });
  await context.close();
  process.stdout.write(`docs/pictures/dashboard/${name}.png\n`);
}
await browser.close();
server.close();
