import assert from "node:assert/strict";
import { after, before, beforeEach, test } from "node:test";
import type { Browser, Page, Route } from "playwright-core";
import {
  sampleCluster,
  sampleOfManyVolumes,
  sampleOfNothing,
  sampleRepair,
  sampleSignedOut,
} from "../../control/dashboard/testing/sample-cluster.ts";
import {
  type SampleServer,
  serveSample,
} from "../../control/dashboard/testing/sample-server-io.ts";
import { releaseTest, sized } from "../tiers/run-size.ts";
import {
  accessibilityFaults,
  countChanges,
  desk,
  isChange,
  launchBrowser,
  movedParts,
  narrowPhone,
  overflowing,
  painted,
  phone,
  startWorkMeter,
  visit,
} from "./browser-io.ts";

/** Tests the page in a real browser, with a sample cluster. */

const places = [
  "/",
  "/volumes",
  "/volumes/postgres-main",
  "/volumes/postgres-main/attach",
  "/create-volume",
  "/traffic",
  "/bricks",
  "/hosts",
  "/backups",
  "/mirrors",
  "/space",
  "/events",
  "/projects",
  "/access",
  "/audit",
  "/notifications",
  "/nowhere",
] as const;

/** The gate looks at every page on a desk, and at the fullest ones on a phone. */
const phonePlaces = sized<readonly string[]>({
  gate: ["/", "/traffic", "/volumes", "/volumes/postgres-main", "/backups"],
  release: places,
});

const sentBytesMax = 300 * 1024;
/** A table of 100 volumes has fewer elements than this, and one of 1,000 has more. */
const elementsMax = 5000;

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

const tooWide = "document.documentElement.scrollWidth - innerWidth";

const isShown = (page: Page) => page.locator("h1, h2").first().waitFor();

for (const [name, view] of Object.entries({ desk, phone })) {
  test(`every page is accessible, fits the screen and has no layout shift (${name})`, async () => {
    const { page, context, faults } = await visit(browser, view);
    for (const place of view === phone ? phonePlaces : places) {
      await page.goto(`${server.url}${place}`);
      await isShown(page);
      assert.deepEqual(await accessibilityFaults(page), [], place);
      const wider = await page.evaluate<number>(tooWide);
      assert.ok(wider <= 0, `${place} is ${wider} px too wide`);
      assert.deepEqual(await movedParts(page), [], place);
    }
    assert.deepEqual(faults.texts, []);
    await context.close();
  });
}

test("names of the greatest length push nothing off a narrow phone", async () => {
  const lengthened = (json: string) =>
    json.replace(/"(postgres-main|media|lab|anna|offsite|billing|ops|terraform)"/g, (_all, name) =>
      JSON.stringify(name.padEnd(63, "w")),
    );
  server.show(
    JSON.parse(lengthened(JSON.stringify(sampleCluster())).replace(/"media\w+":/, '"media":')),
  );
  const { page, context } = await visit(browser, narrowPhone);
  await page.route(/\/v1\/(?!live)/, async (route) => {
    const response = await route.fetch();
    await route.fulfill({ response, body: lengthened(await response.text()) });
  });
  const found: string[] = [];
  for (const place of places) {
    await page.goto(server.url + place.replace("postgres-main", "postgres-main".padEnd(63, "w")));
    await isShown(page);
    await page.locator(".loading, .pending-panel").first().waitFor({ state: "detached" });
    found.push(...(await overflowing(page)).map((part) => `${place}: ${part}`));
  }
  assert.deepEqual(found, []);
  await context.close();
});

test("odd addresses show that there is no such volume, and the search finds every page", async () => {
  const { page, context, faults } = await visit(browser, desk);
  for (const name of ["constructor", "50%"]) {
    await page.goto(`${server.url}/volumes/${name}`);
    await page.getByRole("heading", { name, exact: true }).waitFor();
  }
  for (const name of ["Users and tokens", "Audit log", "Notifications", "Projects"]) {
    await page.keyboard.press("/");
    await page.getByRole("combobox").fill(name.slice(0, 6));
    await page.getByRole("option", { name, selected: true }).click();
    await page.getByRole("heading", { name, level: 1 }).waitFor();
  }
  assert.deepEqual(faults.texts, []);
  await context.close();
});

test("a switch that a refusal advises is offered, and sent only once it is ticked", async () => {
  const { page, context } = await visit(browser, desk);
  const forced: unknown[] = [];
  await page.route("**/v1/volumes/*/rename", (route) => {
    if (!isChange(route.request())) return route.fallback();
    forced.push(route.request().postDataJSON().force);
    const error = { code: "conflict", message: "a host is away; use --force", switches: ["force"] };
    return route.fulfill({ status: 409, json: { error } });
  });
  const cluster = sampleCluster();
  cluster.live.volumes.media = { ...cluster.live.volumes.media!, connected: [] };
  server.show(cluster);
  await page.goto(`${server.url}/volumes/media`);
  await page.getByRole("button", { name: "More for media" }).click();
  await page.getByRole("button", { name: "Rename" }).click();
  for (const isTicked of [false, true]) {
    if (isTicked) await page.getByLabel("Force").check();
    await page.getByRole("button", { name: "Rename" }).click();
    await page.getByText("A host is away; use “Force”.").waitFor();
  }
  assert.deepEqual(forced, [false, true]);
  await context.close();
});

test("a mirror's rate and RPO stay in view when its mode changes", async () => {
  const { page, context } = await visit(browser, desk);
  await page.goto(`${server.url}/mirrors`);
  await page.getByRole("row", { name: "Primary" }).getByRole("button").first().click();
  await page.getByRole("button", { name: "Change" }).click();
  const shown = () => Promise.all(["Rate", "RPO"].map((it) => page.getByLabel(it).inputValue()));
  const before = await shown();
  assert.notDeepEqual(before, ["", ""]);
  await page.getByLabel("Mode").selectOption("local-sync");
  await page.getByText("queued or on their way").waitFor();
  assert.deepEqual(await shown(), before);
  await context.close();
});

releaseTest("no page shifts on a phone, whichever of its lists arrives first", async () => {
  const { page, context } = await visit(browser, phone);
  const held: Route[] = [];
  const moved: string[] = [];
  await page.route(/\/v1\/(?!live|session)/, (route) => void held.push(route));
  for (const place of phonePlaces) {
    for (const order of ["shift", "pop"] as const) {
      held.length = 0;
      await page.goto(`${server.url}${place}`);
      await page.locator("#main").waitFor();
      // Chromium attributes the shifts of a page's first half second to user input.
      await page.waitForTimeout(500);
      while (held.length > 0) {
        const route = held[order]()!;
        await route.continue();
        await (await route.request().response())?.finished();
        await page.evaluate(painted);
      }
      for (const part of await movedParts(page)) moved.push(`${place}, ${order}: ${part}`);
    }
  }
  assert.deepEqual(moved, []);
  await context.close();
});

test("a long headline causes no layout shift", async () => {
  const { page, context } = await visit(browser, desk);
  await page.goto(server.url);
  await isShown(page);
  await page.waitForTimeout(500);
  const cluster = sampleCluster();
  const { overview } = cluster.live;
  const headline =
    "4 of 8 map shards are short of replicas: fewer than 2 complete ones are running. Your data is safe.";
  const health = { ...overview.health, headline };
  server.show({ ...cluster, live: { ...cluster.live, overview: { ...overview, health } } });
  await page.getByRole("heading", { name: headline }).waitFor();
  assert.deepEqual(await movedParts(page), []);
  await context.close();
});

test("incidents, empty lists, the sign-in form and dialogs are accessible", async () => {
  const { page, context, faults } = await visit(browser, desk);
  const check = async (what: string) => assert.deepEqual(await accessibilityFaults(page), [], what);
  server.show(sampleRepair());
  await page.goto(server.url);
  await page.getByRole("heading", { name: "Brick 3 is lost" }).waitFor();
  await check("repair");
  server.show(sampleOfNothing());
  await page.goto(`${server.url}/volumes`);
  await page.getByText("No volumes yet").waitFor();
  await check("no volumes");
  server.show(sampleSignedOut());
  await page.goto(server.url);
  await page.getByLabel("Password").waitFor();
  await check("sign in");
  server.show(sampleCluster());
  await page.goto(`${server.url}/bricks#add`);
  await page.getByLabel("Address of the new machine").waitFor();
  await check("add a brick");
  await page.keyboard.press("Escape");
  await page.getByRole("dialog").waitFor({ state: "detached" });
  await page.keyboard.press("/");
  await page.getByRole("combobox").waitFor();
  await check("jump");
  assert.deepEqual(faults.texts, []);
  await context.close();
});

test("only an admin is offered bricks, repositories, users and the audit log", async () => {
  const { page, context, faults } = await visit(browser, desk);
  const buttons = [
    ["/bricks", "Add brick", "Rebalancing"],
    ["/backups", "Add repository", "Schedule backups"],
    ["/mirrors", "Create mirror", "Protected"],
    ["/access", "Add user", "terraform"],
  ] as const;
  for (const role of ["operator", "admin"] as const) {
    server.show({ ...sampleCluster(), session: { user: "ada", role } });
    for (const [place, name, shownToBoth] of buttons) {
      await page.goto(`${server.url}${place}`);
      await page.getByText(shownToBoth, { exact: true }).first().waitFor();
      assert.equal(await page.getByRole("button", { name }).count(), Number(role === "admin"));
    }
    await page.getByRole("button", { name: "Settings" }).first().click();
    await page.getByText("Sign out").first().waitFor();
    assert.equal(await page.getByText("Audit log").count(), Number(role === "admin"));
  }
  assert.match(
    await page.getByRole("row", { name: "Session of anna" }).innerText(),
    /Today, 20:47/,
  );
  await page.getByText("Audit log").click();
  await page.getByText("from 10.0.0.77").waitFor();
  assert.deepEqual(faults.texts, []);
  await context.close();
});

test("snapshots and backups can be scheduled for the volumes with a label", async () => {
  const { page, context } = await visit(browser, desk);
  for (const [place, name] of [
    ["/volumes", "Schedule snapshots"],
    ["/backups", "Schedule backups"],
  ] as const) {
    await page.goto(`${server.url}${place}`);
    await page.getByRole("button", { name }).click();
    await page.getByRole("textbox", { name: "With label" }).fill("tier=gold");
    const sent = page.waitForRequest(isChange);
    await page.getByRole("button", { name: "Save" }).click();
    const { selector, volumes } = (await sent).postDataJSON();
    assert.deepEqual([selector, volumes], [{ label: "tier=gold" }, undefined]);
  }
  await context.close();
});

test("each brick is shown with the name of its machine", async () => {
  const { page, context } = await visit(browser, desk);
  await page.goto(server.url);
  await page.getByRole("link", { name: /^Brick 2 ?on node2/ }).waitFor();
  await page.goto(`${server.url}/bricks`);
  await page.getByRole("rowheader", { name: /^Brick 2 node2/ }).waitFor();
  await context.close();
});

test("typing an exact time selects that recovery point", async () => {
  const { page, context } = await visit(browser, desk);
  await page.goto(`${server.url}/volumes/postgres-main`);
  await page.getByLabel("Exact time").fill("2026-12-23T21:17:05");
  await page.getByRole("button", { name: "Go to" }).click();
  await page.getByText("Yesterday, 21:17").waitFor();
  await context.close();
});

test("the first load is below 300 KiB and contacts no other server", async (t) => {
  const { page, context } = await visit(browser, desk);
  const elsewhere: string[] = [];
  const sizes: Promise<{ responseBodySize: number; responseHeadersSize: number }>[] = [];
  page.on("request", (request) => {
    if (!request.url().startsWith(`${server.url}/`)) elsewhere.push(request.url());
  });
  page.on("requestfinished", (request) => sizes.push(request.sizes()));
  const workMs = await startWorkMeter(page);
  await page.goto(server.url);
  await page.getByRole("heading", { name: "Everything is in order" }).waitFor();
  t.diagnostic(`first view: ${Math.round(await workMs())} ms of work`);
  const sent = (await Promise.all(sizes)).map(
    (size) => size.responseBodySize + size.responseHeadersSize,
  );
  const sum = sent.reduce((total, bytes) => total + bytes, 0);
  assert.ok(sum > 10_000 && sum < sentBytesMax, `${sum} bytes`);
  assert.deepEqual(elsewhere, []);
  await context.close();
});

test("only 100 of 1,000 volumes are rendered, and a refresh does not rebuild their rows", async (t) => {
  const many = sampleOfManyVolumes(1000);
  server.show(many);
  const { page, context } = await visit(browser, desk);
  const workMs = await startWorkMeter(page);
  await page.goto(`${server.url}/volumes`);
  await page.getByText("100 of 1,000").waitFor();
  t.diagnostic(`first view: ${Math.round(await workMs())} ms of work`);
  const elements = await page.locator("*").count();
  assert.ok(elements < elementsMax, `${elements} elements`);
  await page.getByLabel("Find a volume").fill("disk99");
  const found = page.getByRole("table").first().getByRole("rowheader");
  assert.equal(await found.count(), 11);
  await page.getByLabel("Find a volume").fill("");
  await page.getByText("100 of 1,000").waitFor();
  const changes = await countChanges(page, "table");
  const before = await workMs();
  const { overview } = many.live;
  const counts = { ...overview.counts, hosts: 4321 };
  server.show({ ...many, live: { ...many.live, overview: { ...overview, counts } } });
  await page.getByText("4,321").waitFor();
  t.diagnostic(`update: ${Math.round((await workMs()) - before)} ms of work`);
  assert.equal(await changes(), 0);
  await page.getByLabel("Find a volume").fill("disk99");
  assert.ok((await changes()) > 0, "changes to the table are counted");
  await context.close();
});

test("rows keep their order while numbers change, until the user sorts again", async () => {
  const { page, context } = await visit(browser, desk);
  await page.goto(`${server.url}/volumes`);
  const first = () => page.getByRole("rowheader").first().textContent();
  await page.getByRole("button", { name: "Reading" }).click();
  assert.match((await first())!, /^vm-store/);
  const cluster = sampleCluster();
  const { media } = cluster.live.volumes;
  const traffic = { ...media!.traffic, readBytesPerSecond: 900e6 };
  const volumes = { ...cluster.live.volumes, media: { ...media!, traffic } };
  server.show({ ...cluster, live: { ...cluster.live, volumes } });
  await page.getByRole("cell", { name: "900" }).waitFor();
  assert.match((await first())!, /^vm-store/);
  await page.getByRole("button", { name: "Reading" }).click();
  assert.match((await first())!, /^media/);
  await context.close();
});

test("the keyboard reaches pages, menus and dialogs, and dialogs return the focus", async () => {
  const { page, context } = await visit(browser, desk);
  await page.goto(server.url);
  await isShown(page);
  await page.keyboard.press("g");
  await page.keyboard.press("b");
  await page.getByRole("heading", { name: "Bricks", exact: true }).waitFor();
  await page.keyboard.press("Control+k");
  await page.getByRole("combobox").waitFor();
  await page.keyboard.type("media");
  await page.getByRole("option", { name: /^media/, selected: true }).waitFor();
  await page.keyboard.press("Enter");
  await page.getByRole("heading", { name: "media" }).waitFor();
  const more = page.getByRole("button", { name: "More for media" });
  await more.focus();
  await page.keyboard.press("Enter");
  await page.keyboard.press("Tab");
  await page.keyboard.press("Enter");
  await page.getByRole("dialog", { name: "Rename media" }).waitFor();
  await page.keyboard.press("Escape");
  assert.equal(await page.evaluate("document.activeElement.ariaLabel"), "More for media");
  await page.keyboard.press("?");
  await page.getByLabel("Use single keys").uncheck();
  await page.keyboard.press("Escape");
  await page.keyboard.press("c");
  await page.keyboard.press("Control+k");
  await page.getByRole("combobox").waitFor();
  assert.match(page.url(), /\/volumes\/media$/);
  await context.close();
});

test("a dialog that opens right after another one has closed stays open", async () => {
  const { page, context } = await visit(browser, desk);
  await page.goto(server.url);
  await isShown(page);
  for (const [first, second, name] of [
    ["?", "/", "Jump to"],
    ["/", "?", "Keyboard shortcuts"],
  ] as const) {
    await page.keyboard.press(first);
    await page.getByRole("dialog").waitFor();
    // A busy browser handles the next key before it sends the close event of the dialog.
    await page.evaluate(`{
      document.querySelector("dialog").close();
      document.dispatchEvent(new KeyboardEvent("keydown", { key: "${second}" }));
    }`);
    await page.evaluate(painted);
    assert.equal(await page.getByRole("dialog", { name }).count(), 1, name);
    await page.keyboard.press("Escape");
    await page.locator("dialog").waitFor({ state: "detached" });
  }
  await context.close();
});
