import assert from "node:assert/strict";
import { globSync, readFileSync } from "node:fs";
import { after, before, test } from "node:test";
import type { Browser, Locator, Page, Request } from "playwright-core";
import { findRoute } from "../../control/api/http/dispatch.ts";
import { routes } from "../../control/api/http/routes.ts";
import { sampleCluster } from "../../control/dashboard/testing/sample-cluster.ts";
import {
  type SampleServer,
  serveSample,
} from "../../control/dashboard/testing/sample-server-io.ts";
import { releaseTest, sized } from "../tiers/run-size.ts";
import { launchBrowser, narrowPhone, overflowing, painted, visit } from "./browser-io.ts";

/**
 * Presses every button of the sample cluster's pages, on a narrow phone, so that a new form is
 * covered without a line here. Each form is sent twice: it is refused, and then its brick dies.
 */

const inGate = ["/create-volume", "/hosts", "/mirrors", "/projects"];
const ofVolumes = ["/volumes", "/volumes/postgres-main", "/volumes/postgres-main/attach"];
const places = sized({
  gate: inGate,
  release: [...inGate, ...ofVolumes, "/bricks", "/backups", "/access", "/notifications"],
});

/** The calls that need a state which the sample lacks. The other files of this folder make them. */
const elsewhere = /session(?:\/first|\/end)?$|accept-loss$|confirm$|bricks\S+(?:use|remove)$/;

let server: SampleServer;
let browser: Browser;
let page: Page;
let faults: { texts: string[] };
let fate: "refused" | "dead" = "refused";
const sent: Request[] = [];
const loading = new Set<Request>();

before(async () => {
  [server, browser] = await Promise.all([serveSample(sampleCluster()), launchBrowser()]);
  ({ page, faults } = await visit(browser, narrowPhone));
  page.on("request", (request) => request.url().endsWith("/live") || loading.add(request));
  page.on("requestfinished", (request) => loading.delete(request));
  page.on("requestfailed", (request) => loading.delete(request));
  await page.route("**/v1/**", (route) => {
    const request = route.request();
    if (request.method() !== "POST" || request.postDataJSON().dryRun) return route.continue();
    sent.push(request);
    if (fate === "dead") return route.abort("connectionreset");
    const error = { code: "conflict", message: "not now; see `endisk status`" };
    return route.fulfill({ status: 409, json: { error } });
  });
});
after(async () => {
  await browser?.close();
  server?.close();
});

async function settled(): Promise<void> {
  do await page.evaluate(painted);
  while (loading.size > 0 || (await page.locator(".loading").count()) > 0);
}

/** Fills in what the form requires, as a user in a hurry would. */
const fillIn = `async (form) => {
  for (const input of form.querySelectorAll("input, textarea")) {
    const named = input.labels?.[0]?.textContent.match(/^Type (.+) to confirm$/)?.[1];
    if (input.value !== "" || !(named || input.required)) continue;
    input.value = named ?? (input.type === "date" ? "2030-01-01" : "abc");
    input.dispatchEvent(new Event("input"));
    await new Promise((resolve) => setTimeout(resolve));
  }
}`;
const contents = `(form) => [...form.querySelectorAll("input, select, textarea")].map((it) => [it.value, it.checked])`;
const inPage = (form: Locator, script: string) =>
  form.evaluate(new Function("form", `return (${script})(form)`) as never);

async function tryForm(form: Locator, what: string): Promise<void> {
  await inPage(form, fillIn);
  const [typed, count] = [await inPage(form, contents), sent.length];
  for (const [next, said] of [
    ["refused", "Not now; see endisk status."],
    ["dead", "This brick does not answer; it may still have carried out the change."],
  ] as const) {
    fate = next;
    await form.locator(".actions button:not([type=button])").last().click();
    await form.getByRole("alert").getByText(said).waitFor();
    assert.deepEqual(await inPage(form, contents), typed, `${what} keeps what was typed`);
  }
  fate = "refused";
  const calls = sent.slice(count).map((request) => `${request.url()} ${request.postData()}`);
  assert.deepEqual(calls, [calls[0], calls[0]], `${what} is one call, and the same each time`);
  assert.deepEqual(await overflowing(page), [], what);
}

/** Tries the dialog that the button opens, or expects the refusal of the call that it makes. */
async function press(button: Locator, what: string): Promise<void> {
  const count = sent.length;
  await button.click();
  await settled();
  const dialog = page.getByRole("dialog");
  if (sent.length > count) await page.getByRole("alert").getByText("Not now").first().waitFor();
  if ((await dialog.count()) === 0) return;
  if ((await dialog.locator("form").count()) > 0) await tryForm(dialog.locator("form"), what);
  await page.keyboard.press("Escape");
  await dialog.waitFor({ state: "detached" });
}

async function pressAll(place: string): Promise<void> {
  await page.goto(`${server.url}${place}`);
  loading.clear();
  await page.locator("#main h1").waitFor();
  await settled();
  if (place === "/create-volume") return tryForm(page.locator("form"), place);
  const seen = new Set<string>();
  const isNew = (key: string) => !seen.has(key) && seen.add(key);
  const menus = page.locator(place === "/access" ? ".menu:visible" : "#main .menu:visible");
  for (const menu of await menus.all()) {
    const opener = menu.getByRole("button").first();
    await opener.click();
    const texts = await menu.locator("li").allInnerTexts();
    await opener.click();
    // The last item of the user's menu signs out, and those before the password lead elsewhere.
    const items = texts.includes("Sign out") ? texts.slice(-2, -1) : texts;
    const panel = await inPage(
      menu,
      `(it) => it.closest("section")?.querySelector("h2")?.textContent`,
    );
    for (const text of items.filter((text) => isNew(`${panel} ${text}`))) {
      await opener.click();
      await press(menu.getByRole("button", { name: text, exact: true }), `${place}: ${text}`);
    }
  }
  const buttons = page.locator("#main button:visible:enabled:not(.menu *, thead *)");
  // A choice at the top of a page may replace what is below it, so the lowest button is first.
  for (const text of (await buttons.allInnerTexts()).reverse()) {
    const button = buttons.filter({ hasText: text }).first();
    if (text.trim() === "" || !isNew(text) || (await button.count()) === 0) continue;
    await press(button, `${place}: ${text}`);
  }
}

for (const place of places) {
  test(`the forms of ${place} outlast a refusal and the death of their brick`, () =>
    pressAll(place));
}

test("none of them threw", () => {
  assert.deepEqual(
    faults.texts.filter((text) => !text.startsWith("Failed to load")),
    [],
  );
});

releaseTest("those were all the changes that the page can ask for", () => {
  const folder = `${import.meta.dirname}/../../control/dashboard/page`;
  const source = globSync(`${folder}/**/*.ts`).map((path) => readFileSync(path, "utf8"));
  const left = new Set(source.join().match(/(?<=")POST \/v1\/[^"]+/g));
  for (const request of sent) {
    const found = findRoute(routes, { method: "POST", path: new URL(request.url()).pathname });
    assert.ok("name" in found, request.url());
    left.delete(found.name);
  }
  assert.deepEqual(
    [...left].filter((name) => !elsewhere.test(name)),
    [],
  );
});
