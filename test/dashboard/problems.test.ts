import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import type { Browser, Page } from "playwright-core";
import type { Live } from "../../control/api/resources/cluster-resources.ts";
import { sampleCluster, sampleRepair } from "../../control/dashboard/testing/sample-cluster.ts";
import {
  type SampleServer,
  serveSample,
} from "../../control/dashboard/testing/sample-server-io.ts";
import type { HealthInput } from "../../control/health/health-input.ts";
import { type ProblemCode, problemSeverity } from "../../control/health/problem-codes.ts";
import { without } from "../../control/health/testing/healthy-input.ts";
import {
  brickWith,
  furnishedInput,
  withVolume,
} from "../../control/health/testing/planted-cluster.ts";
import { plantedProblems } from "../../control/health/testing/planted-problems.ts";
import { apiAt } from "../sim/testing/sim-api.ts";
import { sized } from "../tiers/run-size.ts";
import { desk, launchBrowser, visit } from "./browser-io.ts";

/** Plants problems behind the real routes, and looks at the page. */

let server: SampleServer;
let browser: Browser;
let page: Page;
let api = apiAt(brickWith(furnishedInput()));
/** The lists that answer 503. */
let failing = /^$/;

before(async () => {
  [server, browser] = await Promise.all([serveSample(sampleCluster()), launchBrowser()]);
  ({ page } = await visit(browser, desk));
  await page.route(/\/v1\/(?!live|session|.*history)/, async (route) => {
    const { pathname, searchParams } = new URL(route.request().url());
    const reply = failing.test(pathname)
      ? ({ ok: false, fault: { code: "unavailable", message: "there is no leader" } } as const)
      : await api(`GET ${pathname}` as "GET /v1/volumes", Object.fromEntries(searchParams));
    await route.fulfill(
      reply.ok ? { json: reply.value } : { status: 503, json: { error: reply.fault } },
    );
  });
});
after(async () => {
  await browser?.close();
  server?.close();
});

async function show(facts: HealthInput, hasLease = true): Promise<Live> {
  api = apiAt(brickWith(facts, hasLease));
  const live = await api("GET /v1/live");
  assert.ok(live.ok);
  server.show({ ...sampleCluster(), live: live.value });
  return live.value;
}

const planted = (code: ProblemCode) =>
  show(plantedProblems[code][0](furnishedInput()), code !== "no_leader");

async function open(place: string): Promise<void> {
  await page.goto(`${server.url}${place}`);
}

const rowOf = (table: string, name: string) =>
  page.locator(`table.${table} tbody tr`).filter({ has: page.locator("th", { hasText: name }) });

/** These have no row. They show on the volume's page, in the restore dialog, or on a mirror. */
const rowless = /^(|snapshot schedule|backup of \w+|site oslo|certificate)$/;

/** Where a resource of the planted cluster is shown. */
function placeOf(resource: string) {
  const [, kind = "", name = ""] = /^(.*?)(?: (\S+))?$/.exec(resource)!;
  const places = {
    brick: () => ["/bricks", page.locator(`#brick-${name}`)] as const,
    volume: () => ["/volumes", rowOf("volumes", name)] as const,
    "deleted volume": () => ["/volumes", rowOf("deleted", name)] as const,
    "journal of": () => ["/volumes/disk0", page.locator(".columns p.soft")] as const,
    repository: () => ["/backups", rowOf("repositories", "/srv/backup")] as const,
    "backups of": () => ["/backups", rowOf("backups", name)] as const,
    mirror: () => ["/mirrors", rowOf("mirrors", name)] as const,
    project: () => ["/projects", rowOf("access", name)] as const,
    receiver: () => ["/notifications", rowOf("access", name)] as const,
  };
  if (resource === "snapshot noon") return ["/volumes/disk0", rowOf("snapshots", name)] as const;
  if (resource === "backup schedule") {
    return ["/backups", page.locator("tr", { hasText: "To offsite, every" })] as const;
  }
  return places[kind as keyof typeof places]();
}

const serious = (Object.keys(plantedProblems) as ProblemCode[]).filter(
  (code) => problemSeverity[code] !== "info",
);

/** The page treats all codes alike, so the gate takes enough to reach each kind of row. */
const codes = sized<readonly ProblemCode[]>({
  gate: ["health_unknown", "brick_down", "mirror_packet_loss", "receiver_failing"],
  release: serious,
});

test("each row that a problem concerns shows it, and nothing green", async () => {
  for (const code of codes) {
    await planted(code);
    const rows = plantedProblems[code][1]
      .split(", ")
      .filter((resource) => !rowless.test(resource))
      .map(placeOf);
    for (const [place, some] of Map.groupBy(rows, ([path]) => path)) {
      await open(place);
      for (const [, row] of some) {
        await row.locator(".problem, .tag.warning, .tag.critical").first().waitFor();
        assert.equal(await row.locator(".tag.good").count(), 0, `${code} at ${place}`);
      }
    }
  }
});

test("a volume's page shows its problems, and promises nothing that it cannot keep", async () => {
  const promise = page.getByText("any 1 brick fails");
  await show(furnishedInput());
  await open("/volumes/other");
  await promise.waitFor();
  await planted("brick_down");
  await page.locator(".notice.warning", { hasText: "Brick 3 is down." }).waitFor();
  assert.equal(await promise.count(), 0);
  await page.getByText("no running brick fails").waitFor();
  await planted("data_unreachable");
  await page.locator(".tag.critical", { hasText: "Unavailable" }).waitFor();
  await planted("too_few_bricks");
  await page.locator(".notice.warning", { hasText: "keeps 4 copies, but only" }).waitFor();
  assert.equal(await page.getByText(/survives|any \d brick/).count(), 0);
});

test("without a quorum, no brick is shown as up", async () => {
  await show(without(without(furnishedInput(), 2), 3), false);
  await open("/bricks");
  await page.getByText("No quorum").waitFor();
  const states = await page.locator("table.bricks .tag").allInnerTexts();
  assert.deepEqual(states, ["No quorum", "No answer", "No answer"]);
});

test("damaged backups are not called fresh, and are marked when one is chosen", async () => {
  await show(furnishedInput());
  await open("/backups");
  await page.getByText("Every volume has a fresh backup").waitFor();
  await page.getByText("To offsite, every").waitFor();
  await planted("backups_damaged");
  await open("/backups");
  await page.locator(".notice.warning", { hasText: "cannot be read completely" }).waitFor();
  await rowOf("backups", "disk0").getByRole("button", { name: "More for disk0" }).click();
  await page.getByRole("button", { name: "Restore", exact: true }).click();
  await page.getByRole("dialog").locator(".problem").waitFor();
  assert.match(await page.getByRole("combobox", { name: "Backup" }).innerText(), /may be damaged/);
});

test("on a single brick, a restore does not ask for two copies", async () => {
  const facts = furnishedInput();
  const live = await show(facts);
  const alone = { ...live, bricks: { 1: live.bricks[1]! }, volumes: {} };
  server.show({ ...sampleCluster(), live: alone });
  await open("/backups");
  await page.getByRole("button", { name: "More for offsite" }).click();
  await page.getByRole("button", { name: /^Restore/ }).click();
  assert.ok(await page.getByRole("radio", { name: /^1 copy/ }).isChecked());
});

test("a list shows problems although each reply comes after the next request", async (t) => {
  const held: (() => Promise<void>)[] = [];
  const mirrors = /\/v1\/mirrors/;
  await page.route(mirrors, (route) => void held.push(() => route.fallback()));
  t.after(() => page.unroute(mirrors));
  const live = await planted("mirror_failing");
  await Promise.all([page.waitForRequest(mirrors), open("/mirrors")]);
  const again = page.waitForRequest(mirrors);
  server.show({ ...sampleCluster(), live: { ...live, at: new Date(0).toISOString() } });
  await again;
  await held[0]!();
  await rowOf("mirrors", "db").getByText("Oslo is full").waitFor();
});

test("what could not be loaded is unknown, and never none", async (t) => {
  t.after(() => {
    failing = /^$/;
  });
  const unknown = page.getByText("is unknown or out of date");
  await show(furnishedInput());
  failing = /./;
  const places = [
    "/volumes",
    "/volumes/disk0",
    "/volumes/disk0/attach",
    "/hosts",
    "/backups",
    "/mirrors",
    "/events",
    "/projects",
    "/access",
    "/audit",
    "/notifications",
  ];
  for (const place of places) {
    await open(place);
    await unknown.waitFor();
    await page.locator(".loading").first().waitFor({ state: "detached" });
    const text = await page.locator("#main").innerText();
    assert.doesNotMatch(
      text,
      /No (snapshot|such|\w+ yet)|There are no|Nobody is told|iscsiadm/,
      place,
    );
  }
  // A list that was loaded is not passed off as current, and the banner goes once it loads again.
  failing = /^$/;
  await open("/notifications");
  await page.getByText("No failures").waitFor();
  failing = /./;
  await planted("receiver_failing");
  await unknown.waitFor();
  failing = /^$/;
  await planted("brick_down");
  await unknown.waitFor({ state: "detached" });
});

test("a volume that is renamed elsewhere stays in the open list", async () => {
  const facts = furnishedInput();
  await show(facts);
  await open("/volumes");
  await rowOf("volumes", "other").waitFor();
  const { other, ...volumes } = withVolume(facts, "other", { name: "renamed" }).state.volumes;
  await show({ ...facts, state: { ...facts.state, volumes: { ...volumes, renamed: other! } } });
  await rowOf("volumes", "other").waitFor({ state: "detached" });
  assert.equal(await rowOf("volumes", "renamed").count(), 1);
});

test("a problem that is resolved no longer gives advice", async () => {
  server.show(sampleRepair());
  await open("/");
  const advice = page.getByText("Keep bricks 1, 2 and 4 running");
  await advice.waitFor();
  server.show(sampleCluster());
  await page.getByText("Resolved").waitFor();
  assert.equal(await advice.count(), 0);
});
