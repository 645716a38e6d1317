import assert from "node:assert/strict";
import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import type { Browser, Page } from "playwright-core";
import { GiB } from "../../brick/sizes.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { waitFor } from "../harness/wait-io.ts";
import { desk, launchBrowser, visit } from "./browser-io.ts";

/** Each form does to a real cluster what it shows: all of it, or after a refusal nothing. */

const cluster = new RealCluster({ bricks: 1, restart: false, volumes: ["db:1GiB", "web:1GiB"] });
let browser: Browser;
let page: Page;

const open = (path: string) => page.goto(`http://${cluster.api(1)}${path}`);
const press = (name: string) => page.getByRole("button", { name, exact: true }).last().click();
const field = (label: string) => page.getByLabel(label, { exact: true });
const refused = () => page.locator("[role=alert] .notice").waitFor();
const hostNames = async () =>
  (await cluster.callApi("GET /v1/hosts")).items.map(({ name }) => name);
const said = (text: string | RegExp) => page.getByRole("alert").getByText(text).waitFor();

async function save(): Promise<void> {
  await press("Save");
  await page.getByRole("dialog").waitFor({ state: "detached" });
}

before(async () => {
  [browser] = await Promise.all([launchBrowser(), cluster.start()]);
  ({ page } = await visit(browser, desk));
  await page.goto(cluster.dashboardLink);
  await page.getByText("owner", { exact: true }).waitFor();
});
after(async () => {
  await browser?.close();
  await cluster.dispose();
});

test("a volume that is refused for its host is made with the values of the second attempt", async () => {
  await open("/create-volume");
  await field("Name").fill("pay");
  await page.getByLabel("A new host").check();
  await field("Its name").fill("hr1");
  await field("Its iSCSI name").fill("hr1");
  await press("Create volume");
  await refused();
  await assert.rejects(cluster.callApi("GET /v1/volumes/{name}", { name: "pay" }), /not_found/);
  await field("Its iSCSI name").fill("iqn.2026-11.Example:HR1");
  await field("Size").fill("5");
  await page.getByRole("checkbox", { name: /^Encrypt/ }).check();
  await press("Create volume");
  await page.getByText("Waiting for hr1").waitFor();
  const made = await cluster.callApi("GET /v1/volumes/{name}", { name: "pay" });
  assert.deepEqual(
    [made.sizeBytes, made.encrypted, made.allowed.map(({ host }) => host)],
    [5 * 1024 * GiB, true, ["iqn.2026-11.example:hr1"]],
  );
});

test("a new host whose grant is refused is not kept for the next attempt", async () => {
  await open("/volumes/pay");
  await press("Allow host");
  await field("Its name").fill("ex");
  await field("Its iSCSI name").fill("iqn.2026-11.example:ex1");
  await page.getByLabel("Exclusive").check();
  await press("Allow");
  await refused();
  await field("Its iSCSI name").fill("iqn.2026-11.example:ex2");
  await page.getByLabel("Exclusive").uncheck();
  await press("Allow");
  await page.getByText("The secret of ex is shown only now").waitFor();
  assert.deepEqual(await hostNames(), ["iqn.2026-11.example:ex2", "iqn.2026-11.example:hr1"]);
});

test("switching on the journal makes no snapshot schedule", async () => {
  await open("/volumes/web");
  await press("Retention");
  await field("Journal of recovery points").selectOption("6 hours");
  await save();
  const only = { volume: "web" };
  assert.equal((await cluster.callApi("GET /v1/journals", only)).items.length, 1);
  assert.deepEqual((await cluster.callApi("GET /v1/schedules", only)).items, []);
});

test("a lower retention shows what it replaces before it is saved", async () => {
  const keep = { daily: 30 };
  await cluster.callApi("POST /v1/schedules", { volumes: ["web"], keep });
  await open("/volumes/web");
  await press("Retention");
  await field("Daily").fill("2");
  await page.getByRole("dialog").getByText("(daily=30) is replaced by daily=2").waitFor();
  await press("Cancel");
  const { items } = await cluster.callApi("GET /v1/schedules", { volume: "web" });
  assert.deepEqual(items[0]?.keep, keep);
});

test("a typed time selects the snapshot before it, which the dialog names", async () => {
  const take = (name: string) => cluster.callApi("POST /v1/snapshots", { name, volumes: ["db"] });
  const { takenAt } = await take("good");
  const goodMs = Date.parse(takenAt);
  const typedMs = 1000 * Math.ceil((goodMs + 1100) / 1000);
  await waitFor("the typed second to pass", () => Date.now() > typedMs + 1000);
  await take("bad");
  await open("/volumes/db");
  const goTo = async (ms: number) => {
    await field("Exact time").fill(new Date(ms).toISOString().slice(0, 19).replace(/:00$/, ""));
    await press("Go to");
  };
  await goTo(goodMs - 86_400_000);
  await page.getByText("There is no snapshot or recovery point from").waitFor();
  assert.equal(await page.getByRole("button", { name: "Roll back db" }).count(), 0);
  await goTo(typedMs);
  await press("Roll back db");
  const named = RegExp(`returns to snapshot good of \\w+, ${takenAt.slice(11, 19)}`);
  assert.match(await page.getByRole("dialog").innerText(), named);
});

test("the form for a new snapshot schedule opens with the values that it would replace", async () => {
  await cluster.callApi("POST /v1/schedules", { selector: {}, keep: { monthly: 60 } });
  await open("/volumes");
  await press("Schedule snapshots");
  await field("Daily").fill("3");
  await save();
  const { items } = await cluster.callApi("GET /v1/schedules");
  assert.deepEqual(items.find(({ selector }) => selector)?.keep, { daily: 3, monthly: 60 });
});

test("Never removes the schedule of its row, and is not offered where it would not end one", async () => {
  const schedule = (repository: string, which: object) =>
    cluster.callApi("POST /v1/backup-schedules", { ...which, repository, keep: { daily: 7 } });
  for (const name of ["usb", "nas"]) {
    const address = join(cluster.folder, name);
    mkdirSync(address);
    await cluster.callApi("POST /v1/repositories", { name, address });
    await schedule(name, { volumes: ["db"] });
  }
  const change = async (row: RegExp) => {
    await page.getByRole("row", { name: row }).getByRole("button").click();
    await page.getByRole("button", { name: "Change schedule" }).click();
  };
  await open("/backups");
  await change(/^db nas/);
  await field("How often").selectOption("Never");
  await save();
  const { items } = await cluster.callApi("GET /v1/backup-schedules");
  assert.deepEqual(
    items.map(({ repository }) => repository),
    ["usb"],
  );

  await cluster.callApi("POST /v1/volumes/{name}/label", { name: "web", set: { tier: "gold" } });
  await schedule("usb", { selector: { label: "tier" } });
  await open("/backups");
  await change(/^web usb/);
  await page.getByText("applies as well").waitFor();
  assert.equal(await page.getByRole("option", { name: "Never" }).count(), 0);
  await field("How often").selectOption("Every hour");
  assert.equal(await field("Hourly").inputValue(), "24");
});

test("each schedule form saves a calendar after a refusal, and its list shows the next run", async () => {
  const forms = [
    ["/backups", "Schedule backups", "GET /v1/backup-schedules"],
    ["/volumes", "Schedule snapshots", "GET /v1/schedules"],
    ["/volumes/web", "Retention", "GET /v1/schedules"],
  ] as const;
  for (const [at, [path, button, route]] of forms.entries()) {
    const calendar = `Sunday at 0${at}:30`;
    await open(path);
    await press(button);
    if (path === "/backups") await field("How often").selectOption("At set times");
    await field("Run at").fill("Sunday");
    const ownZone = await page.evaluate("Intl.DateTimeFormat().resolvedOptions().timeZone");
    assert.equal(await field("Time zone").inputValue(), ownZone);
    await press("Save");
    await page.getByRole("dialog").getByText("must give days").waitFor();
    await field("Run at").fill(calendar);
    await field("Time zone").fill("Asia/Tokyo");
    await save();
    const { items } = await cluster.callApi(route, {});
    assert.equal(items.find((it) => it.calendar === calendar)?.timeZone, "Asia/Tokyo");
    await page.getByText(new RegExp(`${calendar} .Asia/Tokyo.*Next run`)).waitFor();
  }
  await page.getByText(/^Scheduled to \w+, Sunday at 00:30/).waitFor();
});

test("a rotation of the secret shows the new recovery key", async () => {
  const keyNow = async () => (await cluster.callApi("GET /v1/secret/recovery-key")).recoveryKey;
  const shownKey = () => page.getByRole("region", { name: "Recovery key" }).innerText();
  await open("/bricks");
  await press("Show recovery key");
  const first = await shownKey();
  assert.equal(first, await keyNow());
  await press("Done");
  await press("Rotate secret");
  await press("Rotate");
  assert.notEqual(await shownKey(), first);
  assert.equal(await shownKey(), await keyNow());
});

test("a volume with the form's defaults is destroyed at once, and the audit log has its name", async () => {
  await open("/create-volume");
  await field("Name").fill("constructor");
  await field("Size").fill("1,000");
  await page.getByText("“1,000” is ambiguous: write 1000 or 1").waitFor();
  await press("Create volume");
  await field("Size").fill("1000");
  await field("Unit").selectOption("GiB");
  await press("Create volume");
  await page.getByRole("link", { name: "Go to constructor" }).click();
  await page.getByText("of 1000 GiB").waitFor();
  await cluster.endisk("snapshot", "create", "first", "--volume", "constructor");
  await assert.rejects(cluster.endisk("volume", "delete", "constructor", "--now"), /--with-snap/);
  await press("More for constructor");
  await press("Delete");
  await page.getByLabel("Destroy the data at once").check();
  await page
    .getByRole("dialog")
    .getByText(/snapshot.*first/i)
    .waitFor();
  await page.getByLabel("to confirm").fill("constructor");
  await press("Delete");
  await page.getByText("constructor is destroyed", { exact: true }).waitFor();
  assert.deepEqual((await cluster.callApi("GET /v1/deleted-volumes")).items, []);
  await open("/audit");
  const creation = page.getByText("POST /v1/volumes,").first();
  await creation.waitFor();
  await field("Find entries").fill("OWNER constructor delete");
  await page.keyboard.press("Enter");
  await creation.waitFor({ state: "detached" });
  assert.match(
    await page.locator(".audit li").innerText(),
    /POST \/v1\/volumes\/constructor\/delete/,
  );
  assert.match(await cluster.endisk("audit", "--find", "owner delete"), /volumes\/constructor\//);
});

test("refusals name the form's fields, and a quota reopens as it was typed", async () => {
  await open("/notifications");
  await press("Add receiver");
  await field("Kind").selectOption("mail");
  const mail = { Name: "ops", "Mail server": "127.0.0.1:25", Recipients: "ops" };
  for (const [label, text] of Object.entries(mail)) await field(label).fill(text);
  await press("Add");
  await said(/^Recipients: "ops" is not a/);
  await open("/projects");
  await press("Create project");
  await field("Name").fill("lab");
  await field("Used, in GiB").fill("0.05");
  await press("Create");
  await press("More for lab");
  await press("Change quotas");
  assert.equal(await field("Used, in GiB").inputValue(), "0.05");
  await press("Cancel");
  await press("More for lab");
  await press("Change limits and shares");
  await field("IOPS").fill("0");
  await press("Save");
  await said("IOPS: 0 must be more than 0.");
});

test("each allowed host has its own commands, and two hosts of one name are told apart", async () => {
  await open("/hosts");
  await press("Add host");
  await field("Its name").fill("hr1");
  await field("Its iSCSI name").fill("iqn.2026-11.example:hr2");
  await press("Add host");
  await press("Done");
  await press("More for hr1 (iqn.2026-11.example:hr2)");
  await press("Remove");
  await page.getByText("Remove hr1 (iqn.2026-11.example:hr2)?").waitFor();
  await press("Remove");
  await page.getByRole("button", { name: "More for hr1", exact: true }).waitFor();
  await open("/volumes/pay/attach");
  await press("QEMU");
  for (const host of ["hr1", "ex"]) {
    await field("Host").selectOption({ label: host });
    await page.getByText(`LIBISCSI_CHAP_USERNAME=${host} `).waitFor();
    await page.getByText(`only MD5 for CHAP, which END refuses from ${host}.`).waitFor();
  }
  await open("/hosts");
  await press("More for ex");
  await press("New secret");
  await press("QEMU");
  await press("Create secret");
  await press("Done");
  const name = "iqn.2026-11.example:ex2";
  assert.equal((await cluster.callApi("GET /v1/hosts/{name}", { name })).weakest, "md5");
});

test("a recovery file that was not saved is fetched again, downloaded and printed", async () => {
  const address = join(cluster.folder, "safe");
  mkdirSync(address);
  const { recoveryFile } = await cluster.callApi("POST /v1/repositories", {
    name: "safe",
    address,
  });
  await open("/backups");
  await page
    .getByRole("row", { name: /^safe/ })
    .getByRole("button", { name: "Confirm key" })
    .click();
  const [download] = await Promise.all([page.waitForEvent("download"), press("Download")]);
  assert.equal(readFileSync(await download.path(), "utf8"), recoveryFile);
  await page.evaluate("void (window.print = () => {})");
  await press("Print");
  await page.emulateMedia({ media: "print" });
  assert.equal((await page.locator("body").innerText()).trim(), recoveryFile.trim());
  await page.emulateMedia({ media: null });
  await press("I have saved it");
  await page
    .getByLabel(/^Type the recovery key/)
    .fill(/AGE-SECRET-KEY-1\w+/.exec(recoveryFile)![0]);
  await press("Check the key");
  await page.getByRole("dialog").waitFor({ state: "detached" });
});

test("owner sets a first password without being asked for an old one", async () => {
  await press("Settings");
  await press("Set password");
  assert.equal(await field("Current password").count(), 0);
  await field("New password").fill("correct horse battery");
  await press("Set password");
  await page.getByText("Your password is changed").waitFor();
  await press("Settings");
  await press("Change password");
  await field("Current password").fill("not that one");
  await field("New password").fill("another horse battery");
  await press("Change password");
  await said("Wrong user or password");
});

test("a fresh link works in the tab of a used one, and a new role reaches the open page", async () => {
  const used = cluster.dashboardLink.replace("?as=owner", "");
  const invitation = { role: "operator", project: "lab" } as const;
  const [fresh] = (await cluster.callApi("POST /v1/login-links", invitation)).links;
  for (const link of [used, fresh!]) {
    await page.goto(link);
    await page.getByRole("alert").locator(".notice").waitFor({ state: "detached" });
    await field("Name").fill("ada");
    await field("Password").fill("correct horse battery");
    await press("Set password and sign in");
    if (link === used) await said("link was used already");
  }
  await page.getByText("ada", { exact: true }).waitFor();
  await cluster.endisk("volume", "move", "web", "--project", "lab");
  await cluster.endisk("volume", "allow", "web", "iqn.2026-11.example:hr1");
  await open("/volumes/web/attach");
  await press("Other");
  await page.getByRole("region", { name: "CHAP user" }).getByText("ITS-USER").waitFor();
  await page.getByRole("link", { name: "Volumes" }).first().click();
  const create = page.getByRole("link", { name: "Create volume" });
  await create.waitFor();
  await cluster.endisk("user", "set", "ada", "--role", "viewer");
  await create.waitFor({ state: "detached" });
  assert.equal(await page.getByText("stopped answering").count(), 0);
});
