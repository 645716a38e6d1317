import assert from "node:assert/strict";
import { after, before, beforeEach, test } from "node:test";
import type { Browser, Route } from "playwright-core";
import { sampleCluster } from "../../control/dashboard/testing/sample-cluster.ts";
import {
  type SampleServer,
  serveSample,
} from "../../control/dashboard/testing/sample-server-io.ts";
import {
  accessibilityFaults,
  desk,
  isChange,
  launchBrowser,
  painted,
  visit,
} from "./browser-io.ts";

/** What the dialogs ask and send, in a real browser with a sample cluster. */

let server: SampleServer;
let browser: Browser;

before(async () => {
  [server, browser] = await Promise.all([serveSample(sampleCluster()), launchBrowser()]);
});
beforeEach(() => server.show(sampleCluster()));
after(async () => {
  await browser?.close();
  server?.close();
});

test("a new repository's recovery file is shown, and its key has to be typed in again", async () => {
  const { page, context, faults } = await visit(browser, desk);
  const key = `AGE-SECRET-KEY-1${"Q".repeat(58)}`;
  const repository = { name: "office", address: "/srv/end", encrypted: true, confirmed: false };
  const asked: unknown[] = [];
  const answerWith = (path: string, body: object) =>
    page.route(`**${path}`, (route) => {
      if (!isChange(route.request())) return route.fallback();
      asked.push(route.request().postDataJSON());
      return route.fulfill({ json: body });
    });
  await answerWith("/v1/repositories", { repository, recoveryFile: `Recovery key: ${key}\n` });
  await answerWith("/v1/repositories/office/confirm", { ...repository, confirmed: true });
  await page.goto(`${server.url}/backups`);
  await page.getByRole("button", { name: "Add repository" }).click();
  await page.getByRole("radio", { name: /^Folder/ }).check();
  await page.getByLabel("Name", { exact: true }).fill("office");
  await page.getByLabel("Folder", { exact: true }).fill("/srv/end");
  assert.deepEqual(await accessibilityFaults(page), [], "form");
  await page.getByRole("dialog").getByRole("button", { name: "Add repository" }).click();
  await page.getByText(key).waitFor();
  assert.deepEqual(await accessibilityFaults(page), [], "recovery file");
  await page.getByRole("button", { name: "I have saved it" }).click();
  assert.equal(await page.getByText(key).count(), 0, "the key can be copied from the page");
  await page.getByLabel(/^Type the recovery key/).fill(key);
  await page.getByRole("button", { name: "Check the key" }).click();
  await page.getByRole("dialog").waitFor({ state: "detached" });
  const made = { name: "office", encrypt: true, address: "/srv/end" };
  assert.deepEqual(asked, [made, { key }]);
  assert.deepEqual(faults.texts, []);
  await context.close();
});

test("a backup is restored from a list, as a new volume", async () => {
  const { page, context } = await visit(browser, desk);
  let asked: unknown = null;
  await page.route("**/v1/backups/*/restore", (route) => {
    asked = [new URL(route.request().url()).pathname, route.request().postDataJSON()];
    return route.fulfill({ json: {} });
  });
  await page.goto(`${server.url}/backups`);
  await page.getByRole("button", { name: "More for postgres-main" }).click();
  await page.getByRole("button", { name: "Restore", exact: true }).click();
  await page.getByRole("combobox", { name: "Backup" }).selectOption({ index: 3 });
  await page.getByText("Its labels: csi/note=kept").waitFor();
  await page.getByRole("checkbox", { name: "Choose its protection" }).check();
  await page.getByRole("checkbox", { name: "Compress cold data" }).check();
  await page.getByRole("dialog").getByRole("button", { name: "Restore" }).click();
  await page.getByRole("heading", { name: "postgres-main-restored" }).waitFor();
  const path = `/v1/backups/${"0e".repeat(16)}/restore`;
  const form = { copies: 2, code: "off", compress: true };
  assert.deepEqual(asked, [path, { repository: "offsite", as: "postgres-main-restored", ...form }]);
  await context.close();
});

test("the loss in a damaged restore is accepted on its volume's page", async () => {
  const { page, context } = await visit(browser, desk);
  const [cluster, volume] = [sampleCluster(), "postgres-main"];
  const damage = { ranges: [{ offsetBytes: 0, lengthBytes: 65_536 }], restRestored: true };
  const job = { kind: "restore", state: "running", what: "restoring", volume, damage } as const;
  const overview = { ...cluster.live.overview, jobs: [job] };
  server.show({ ...cluster, live: { ...cluster.live, overview } });
  let asked: unknown = null;
  await page.route("**/v1/backups/accept-loss", (route) => {
    if (!isChange(route.request())) return route.fallback();
    asked = route.request().postDataJSON();
    return route.fulfill({ json: {} });
  });
  await page.goto(`${server.url}/volumes/${volume}`);
  await page.getByRole("button", { name: "Accept loss" }).click();
  await page.getByRole("dialog").getByRole("textbox").fill(volume);
  await page.getByRole("button", { name: "Give up" }).click();
  await page.getByRole("dialog").waitFor({ state: "detached" });
  assert.deepEqual(asked, { volume });
  await context.close();
});

test("a running backup is cancelled from its row", async () => {
  const { page, context } = await visit(browser, desk);
  let asked: unknown = null;
  await page.route("**/v1/backups/cancel", (route) => {
    if (!isChange(route.request())) return route.fallback();
    asked = route.request().postDataJSON();
    return route.fulfill({ json: { items: [] } });
  });
  await page.goto(`${server.url}/backups`);
  await page.getByRole("button", { name: "More for postgres-main" }).click();
  await page.getByRole("button", { name: "Cancel backup" }).click();
  await page.getByRole("button", { name: "Stop backing up" }).click();
  await page.getByRole("dialog").waitFor({ state: "detached" });
  assert.deepEqual(asked, { volumes: ["postgres-main"], repository: "offsite" });
  await context.close();
});

test("a forced failover says what it loses, and needs the mirror's name", async () => {
  const { page, context } = await visit(browser, desk);
  let asked: unknown = null;
  await page.route("**/v1/mirrors/billing/failover", (route) => {
    if (!isChange(route.request())) return route.fallback();
    asked = route.request().postDataJSON();
    return route.fulfill({ json: {} });
  });
  await page.goto(`${server.url}/mirrors`);
  await page.getByRole("button", { name: "More for billing" }).click();
  await page.getByRole("button", { name: "Force a failover" }).click();
  await page.getByText("This loses the writes of the last 42 min.").waitFor();
  const confirm = page.getByRole("button", { name: "Force failover" });
  assert.ok(await confirm.isDisabled());
  await page.getByLabel("Type billing").fill("billing");
  await confirm.click();
  await page.getByRole("dialog").waitFor({ state: "detached" });
  assert.deepEqual(asked, { force: true });
  await context.close();
});

test("a dialog lists what would be lost, and stays open while its change is in flight", async () => {
  const { page, context } = await visit(browser, desk);
  const sent = Promise.withResolvers<Route>();
  await page.route("**/v1/volumes/*/delete", (route) => {
    if (isChange(route.request())) return sent.resolve(route);
    const fate = route.request().postDataJSON().now ? "destroyed" : "deleted";
    return route.fulfill({ json: { dryRun: true, losses: [`the disk is ${fate}`], events: [] } });
  });
  await page.goto(`${server.url}/volumes/media`);
  await page.getByRole("button", { name: "More for media" }).click();
  await page.getByRole("button", { name: "Delete", exact: true }).click();
  const dialog = page.getByRole("dialog");
  await dialog.getByText("The disk is deleted.").waitFor();
  await page.getByLabel("Destroy the data at once").check();
  await dialog.getByText("The disk is destroyed.").waitFor();
  assert.deepEqual(await accessibilityFaults(page), []);
  await page.getByLabel("to confirm").fill("media");
  await dialog.getByRole("button", { name: "Delete" }).click();
  const held = await sent.promise;
  assert.ok(await dialog.getByRole("button", { name: "Cancel" }).isDisabled());
  for (const _time of [1, 2, 3]) await page.keyboard.press("Escape");
  await page.evaluate(painted);
  assert.ok(await dialog.isVisible());
  await held.fulfill({ json: {} });
  await dialog.waitFor({ state: "detached" });
  await context.close();
});

test("a form that has not shown its losses asks about them, and sends nothing before", async () => {
  const { page, context } = await visit(browser, desk);
  let changes = 0;
  await page.route("**/v1/repositories", (route) => {
    if (route.request().method() !== "POST") return route.fallback();
    const found = { dryRun: true, losses: ["its credentials are replaced"], events: [] };
    if (!isChange(route.request())) return route.fulfill({ json: found });
    changes += 1;
    return route.fallback();
  });
  await page.goto(`${server.url}/backups`);
  await page.getByRole("button", { name: "Add repository" }).click();
  await page.getByRole("radio", { name: /^Folder/ }).check();
  await page.getByLabel("Name", { exact: true }).fill("offsite");
  await page.getByLabel("Folder", { exact: true }).fill("/srv/end");
  for (const [answer, said, count] of [
    ["Go back", "Nothing was changed.", 0],
    ["Go on", "This sample cluster is read-only.", 1],
  ] as const) {
    await page.getByRole("dialog").getByRole("button", { name: "Add repository" }).click();
    await page.getByText("Its credentials are replaced.").waitFor();
    await page.getByRole("button", { name: answer }).click();
    await page.getByText(said).waitFor();
    assert.equal(changes, count);
  }
  await context.close();
});

test("the form for a mirror sends only settings that belong to the chosen mode", async () => {
  const { page, context } = await visit(browser, desk);
  let asked: unknown = null;
  await page.route("**/v1/mirrors", (route) => {
    asked = route.request().postDataJSON() ?? asked;
    return route.request().method() === "POST" ? route.fulfill({ json: {} }) : route.fallback();
  });
  await page.goto(`${server.url}/mirrors`);
  await page.getByRole("button", { name: "Create mirror" }).click();
  await page.getByLabel("Name").fill("vms");
  await page.getByLabel("vm-store").check();
  await page.getByLabel("Every, s").fill("60");
  await page.getByLabel("Rate, MB/s").fill("12.5");
  await page.getByLabel("Mode").selectOption("remote-sync");
  await page.getByLabel("Timeout, s").fill("3");
  await page.getByLabel("Mode").selectOption("network-sync");
  await page.getByText("Writes wait until they are sent").waitFor();
  assert.equal(await page.getByLabel("Timeout, s").inputValue(), "", "it would not be sent");
  await page.getByLabel("Strict").check();
  assert.deepEqual(await accessibilityFaults(page), []);
  await page.getByRole("button", { name: "Save" }).click();
  await page.getByRole("dialog").waitFor({ state: "detached" });
  const settings = { mode: "network-sync", bytesPerSecondMax: 12_500_000, strict: true };
  assert.deepEqual(asked, { name: "vms", to: "oslo", volumes: ["vm-store"], ...settings });
  await context.close();
});
