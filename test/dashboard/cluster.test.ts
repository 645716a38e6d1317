import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { mkdirSync, symlinkSync } from "node:fs";
import { createServer, request } from "node:http";
import { join } from "node:path";
import { after, before, test } from "node:test";
import type { Browser, Locator, Page } from "playwright-core";
import { mailPassword, startMailServer } from "../../control/notify/testing/receivers-io.ts";
import { endiskPath } from "../harness/endisk-io.ts";
import { freePort } from "../harness/free-port-io.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { desk, launchBrowser, movedParts, visit } from "./browser-io.ts";

/** Drives the dashboard of a real cluster in a browser. Each test builds on the ones before. */

/** A separate address in 127.0.0.0/8, so that the new brick can use the default ports. */
const newMachine = `127.${64 + (process.pid % 64)}.${(process.pid >> 6) % 256}.9`;

const cluster = new RealCluster({ restart: false, volumes: ["disk0:1TiB"] });
const started: ChildProcess[] = [];
let browser: Browser;
let page: Page;

const at = (brick: number, path = "/") => `http://${cluster.api(brick)}${path}`;
const button = (name: string) => page.getByRole("button", { name, exact: true });

before(async () => {
  [browser] = await Promise.all([launchBrowser(), cluster.start()]);
  ({ page } = await visit(browser, desk));
});
after(async () => {
  for (const { pid } of started) end(pid!);
  await browser?.close();
  await cluster.dispose();
});

function end(group: number): void {
  try {
    process.kill(-group, "SIGKILL");
  } catch {
    // The process group has exited already.
  }
}

/** Presses a Copy button and returns the clipboard's text. */
async function copied(copy: Locator): Promise<string> {
  await copy.click();
  return page.evaluate<string>("navigator.clipboard.readText()");
}

/** Runs commands as if they were pasted into a terminal where `endisk` is installed. */
function paste(commands: string): void {
  const folder = join(cluster.folder, "terminal");
  mkdirSync(folder, { recursive: true });
  if (started.length === 0) symlinkSync(endiskPath, join(folder, "endisk"));
  const env = { ...process.env, PATH: `${folder}:${process.env.PATH}` };
  // A separate process group lets the test kill the shell with all its children.
  const options = { cwd: folder, env, detached: true, stdio: "ignore" } as const;
  started.push(spawn("sh", ["-c", commands], options));
}

test("the link that `endisk up` prints signs in without a question, once", async () => {
  await page.goto(at(1));
  await page.getByRole("heading", { name: "Sign in" }).waitFor();
  for (const time of ["first", "again in the same browser"]) {
    await page.goto(cluster.dashboardLink);
    await page.getByText("owner", { exact: true }).waitFor();
    assert.equal(page.url(), at(1), time);
  }
  const { page: other, context } = await visit(browser, desk);
  await other.goto(cluster.dashboardLink);
  await other.getByRole("heading", { name: "Sign in" }).waitFor();
  await other.getByText("link was used already").waitFor();
  await context.close();
});

test("a receiver of mail is added, tested and removed", async () => {
  const { address, ca, mails } = await startMailServer();
  await page.goto(at(1, "/notifications"));
  await button("Add receiver").click();
  await page.getByLabel("Kind").selectOption("mail");
  const login = { User: "end", Password: mailPassword, "CA certificate": ca };
  const fields = { Name: "ops", "Mail server": address, Recipients: "ops@example.org", ...login };
  for (const [label, text] of Object.entries(fields)) {
    await page.getByLabel(label, { exact: true }).fill(text);
  }
  await button("Add").click();
  for (const [item, verb, said] of [
    ["Test", "Send", "ops has got a test message"],
    ["Remove", "Remove", "Nobody is told of problems yet."],
  ] as const) {
    await button("More for ops").click();
    await page.getByText(item, { exact: true }).click();
    await page.getByRole("dialog").getByRole("button", { name: verb }).click();
    await page.getByText(said).waitFor();
  }
  assert.equal(mails.length, 1);
  await page.goto(at(1));
});

test("under a proxy's path, the page loads, links, streams and calls the API there", async (t) => {
  const proxy = createServer((asked, reply) => {
    const { url = "", method, headers } = asked;
    if (!url.startsWith("/end/")) return void reply.writeHead(404).end();
    const passed = request(at(1, url.slice("/end".length)), { method, headers }, (answer) => {
      answer.pipe(reply.writeHead(answer.statusCode!, answer.headers));
    });
    reply.on("close", () => passed.destroy());
    asked.pipe(passed.on("error", () => reply.destroy()));
  });
  const port = await freePort();
  const root = `http://127.0.0.1:${port}/end`;
  const { page: own, context, faults } = await visit(browser, desk);
  proxy.listen(port, "127.0.0.1");
  t.after(() => context.close().then(() => proxy.close()));
  const [link] = (await cluster.callApi("POST /v1/login-links")).links;
  await own.goto(`${root}/login?as=proxied${new URL(link!).hash}`);
  const volume = own.getByRole("link", { name: "disk0" });
  assert.equal(await volume.getAttribute("href"), "/end/volumes/disk0");
  await volume.click();
  assert.equal(own.url(), `${root}/volumes/disk0`);
  await own.reload();
  await own.getByRole("heading", { name: "disk0" }).waitFor();
  assert.deepEqual(faults.texts, []);
});

test("an admin makes a project and its user, who manages that project and sees no other volume", async () => {
  await page.goto(at(1, "/projects"));
  await button("Create project").click();
  await page.getByLabel("Name", { exact: true }).fill("lab");
  await page.getByLabel("Volumes", { exact: true }).fill("1");
  await button("Create").click();
  await page.getByRole("cell", { name: "0 of 1" }).waitFor();
  await button("More for lab").click();
  await button("Change limits and shares").click();
  await page.getByLabel("IOPS").fill("20000");
  await page.getByLabel("Quota earned by each byte").fill("0.9");
  await page.getByLabel("Contributed bricks").fill("2, 3");
  await button("Save").click();
  await page.getByRole("cell", { name: "20000 IOPS" }).waitFor();
  assert.match(await cluster.endisk("project", "list"), /lab +0\S* of \d.*\(bricks 2, 3\)/);
  await page.goto(at(1, "/access"));
  await button("Add user").click();
  await page.getByLabel("Operator").check();
  await page.getByLabel("Project").selectOption("lab");
  await button("Create link").click();
  const link = new URL(await copied(page.getByRole("button", { name: /^Copy: Link/ })));
  const { page: own, context, faults } = await visit(browser, desk);
  await own.goto(at(1, `/login?as=tenant${link.hash}`));
  await own.getByRole("cell", { name: "0 of 1" }).waitFor();
  const create = async (name: string) => {
    await own.goto(at(1, "/create-volume"));
    await own.getByLabel("Name", { exact: true }).fill(name);
    await own.getByRole("button", { name: "Create volume" }).click();
  };
  await create("films");
  await own.getByText("Without END's package").click();
  await own.getByText("No host may use films yet").waitFor();
  for (const place of ["/", "/volumes", "/volumes/films", "/hosts", "/events", "/bricks"]) {
    await own.goto(at(1, place));
    await own.locator("h1").waitFor();
    await own
      .getByText(/films|No hosts yet|no such page/)
      .first()
      .waitFor();
    assert.doesNotMatch(await own.content(), /disk0|owner|Backups/, place);
  }
  assert.deepEqual(faults.texts, []);
  await create("more");
  await own.getByText("would exceed its quota of volumes").waitFor();
  // A project's session must not get in the way of signing in as somebody else.
  const [other] = (await cluster.callApi("POST /v1/login-links")).links;
  await own.goto(at(1, `/login?as=visitor${new URL(other!).hash}`));
  await own.getByRole("link", { name: "disk0" }).waitFor();
  await context.close();
  await cluster.callApi("POST /v1/volumes/{name}/delete", { name: "films" });
  await cluster.callApi("POST /v1/deleted-volumes/{volume}/destroy", { volume: "films" });
});

test("a volume is created, attached with the copied commands, and shown as connected", async () => {
  await page.goto(at(1, "/create-volume"));
  await page.getByLabel("Name", { exact: true }).fill("projects");
  await page.getByLabel("A new host").check();
  await button("QEMU").click();
  await page.getByLabel("Its name").fill("vm1");
  await page.getByLabel("Its iSCSI name").fill("iqn.2026-11.endisk.test:vm1");
  await button("Create volume").click();
  await page.getByText("Waiting for vm1").waitFor();
  const commands = await copied(page.getByRole("button", { name: /^Copy: Start a virtual/ }));
  const secret = /PASSWORD=(\S+)/.exec(commands)![1]!;
  assert.ok((await page.content()).includes(secret));
  paste(commands);
  await page.getByText("vm1 is connected").waitFor();
  await page.reload();
  await page.getByRole("heading", { name: "Attach projects" }).waitFor();
  assert.ok(!(await page.content()).includes(secret), "the secret is shown again");
  end(started.at(-1)!.pid!);
});

test("for Linux, the page shows `endisk attach`, and makes its token", async () => {
  await page.goto(at(1, "/volumes/projects/attach"));
  const command = await copied(button("Copy: Command that attaches the volume"));
  assert.match(command, /^sudo endisk attach projects --from 127\.0\.0\.1:\d+$/);
  await button("Make a token").click();
  const id = (await copied(button("Copy: Attach token"))).split("-")[2]!;
  assert.match(await cluster.endisk("credential", "list"), RegExp(`${id} +attach token +projects`));
  await cluster.endisk("credential", "revoke", id);
});

test("a volume gets an erasure code in its dialog, which offers only what fits", async () => {
  await cluster.endisk("volume", "create", "cold");
  await page.goto(at(1, "/volumes/cold"));
  await button("More for cold").click();
  await button("Change protection").click();
  await page.getByLabel("Erasure code").selectOption("2+1");
  const tooWide = page.getByRole("option", { name: "code 4+2 needs 6 bricks, not 3" });
  assert.ok(await tooWide.isDisabled());
  await page.getByRole("dialog").getByRole("button", { name: "Change protection" }).click();
  await page.getByText("In code 2+1").waitFor();
  await cluster.endisk("volume", "delete", "cold", "--now");
});

test("the page warns when a name moves to a volume with less protection", async () => {
  await cluster.endisk("volume", "create", "books");
  await cluster.endisk("volume", "journal", "books", "--window", "1h");
  await cluster.endisk("volume", "rename", "books", "torn");
  await cluster.endisk("volume", "create", "mended");
  await page.goto(at(1, "/volumes/mended"));
  await button("More for mended").click();
  await button("Rename").click();
  await page.getByLabel("New name").fill("books");
  await page.getByRole("dialog").getByText("books no longer has a journal").waitFor();
  await page.getByRole("dialog").getByRole("button", { name: "Rename" }).click();
  await page.locator(".warnings").getByText("books no longer has a journal").waitFor();
  await button("Dismiss").click();
  await page.locator(".warnings").waitFor({ state: "detached" });
  for (const name of ["books", "torn"]) await cluster.endisk("volume", "delete", name, "--now");
});

test("a snapshot is taken and cloned from the volume's page", async () => {
  await page.goto(at(1, "/volumes/projects"));
  await button("Take snapshot").click();
  await page.getByRole("textbox", { name: "Name" }).fill("before-upgrade");
  await page.getByRole("dialog").getByRole("button", { name: "Take snapshot" }).click();
  await page.getByRole("rowheader", { name: "before-upgrade" }).waitFor();
  await button("Clone").click();
  await page.getByRole("dialog").getByRole("button", { name: "Clone" }).click();
  await page.getByRole("heading", { name: "projects-clone", exact: true }).waitFor();
  assert.match(await cluster.endisk("volume", "list"), /projects-clone/);
});

test("after a volume is renamed, its page shows the new name", async () => {
  await page.goto(at(1, "/volumes/projects-clone"));
  await button("More for projects-clone").click();
  await button("Rename").click();
  await page.getByLabel("New name").fill("trial");
  await page.getByRole("dialog").getByRole("button", { name: "Rename" }).click();
  await page.getByRole("heading", { name: "trial", exact: true }).waitFor();
  assert.match(await cluster.endisk("volume", "list"), /iqn\S+:trial/);
});

test("a volume's limits are set and lifted from its page", async () => {
  await page.goto(at(1, "/volumes/trial"));
  for (const [iops, shown] of [
    ["2000", "2000 IOPS, 50 MiB/s"],
    ["", "50 MiB/s"],
  ] as const) {
    await button("More for trial").click();
    await button("Change limits").click();
    await page.getByRole("textbox", { name: "IOPS" }).fill(iops);
    await page.getByLabel("Bandwidth in MiB/s").fill("50");
    await button("Change").click();
    await page.getByText(shown, { exact: true }).waitFor();
  }
  assert.match(await cluster.endisk("volume", "show", "trial"), /is limited to 50MiB\/s/);
});

test("a volume is found by its Kubernetes claim, which its row and its page show", async () => {
  const labels = ["kubernetes/namespace=shop", "kubernetes/claim=orders-0", "note=<b>\u202e"];
  await cluster.endisk("volume", "label", "trial", ...labels);
  await page.goto(at(1, "/volumes"));
  await page.getByRole("rowheader", { name: /^trial shop\/orders-0/ }).waitFor();
  await page.getByRole("searchbox").fill("Shop/ord");
  await page.getByRole("rowheader", { name: /^projects/ }).waitFor({ state: "detached" });
  await page.getByRole("link", { name: "trial" }).click();
  await page.getByText("shop/orders-0", { exact: true }).waitFor();
  await page.getByText("note=<b>?", { exact: true }).waitFor();
  assert.match(await cluster.endisk("volume", "list"), /^trial +shop\/orders-0 /m);
});

test("a clone of the present is destroyed, and comes back from its kept snapshot", async () => {
  const confirm = (name: string) => page.getByRole("dialog").getByRole("button", { name }).click();
  const heading = (name: string) => page.getByRole("heading", { name, exact: true }).waitFor();
  await page.goto(at(1, "/volumes/trial"));
  await button("More for trial").click();
  await button("Clone").click();
  await page.getByRole("textbox", { name: "Name" }).fill("short");
  await confirm("Clone");
  await heading("short");
  await cluster.endisk("snapshot", "create", "last", "--volume", "short");
  await button("More for short").click();
  await button("Delete").click();
  await page.getByLabel("Destroy the data at once").check();
  await page.getByLabel("Keep its snapshots").check();
  await page.getByLabel("to confirm").fill("short");
  await confirm("Delete");
  await heading("Snapshots of destroyed volumes");
  await button("More for last").click();
  await button("Clone").click();
  await confirm("Clone");
  await heading("short-clone");
});

test("a volume is backed up to a folder, and restored from there", async () => {
  const folder = join(cluster.folder, "backups");
  mkdirSync(folder);
  const dialog = page.getByRole("dialog");
  await page.goto(at(1, "/backups"));
  await button("Add repository").click();
  await page.getByRole("radio", { name: /^Folder/ }).check();
  await page.getByLabel("Name", { exact: true }).fill("usb");
  await page.getByLabel("Folder", { exact: true }).fill(folder);
  await dialog.getByRole("button", { name: "Add repository" }).click();
  const recoveryFile = await copied(page.getByRole("button", { name: "Copy: Recovery file" }));
  await button("I have saved it").click();
  await page
    .getByLabel(/^Type the recovery key/)
    .fill(/AGE-SECRET-KEY-1\w+/.exec(recoveryFile)![0]);
  await button("Check the key").click();
  await dialog.waitFor({ state: "detached" });
  await button("More for projects").click();
  await button("Back up now").click();
  await button("Back up").click();
  const row = page.getByRole("row", { name: /^projects usb/ });
  await row.getByRole("cell", { name: /^Just now|ago$/ }).waitFor();
  await button("More for projects").click();
  await button("Restore").click();
  await page.getByLabel("Name of the new volume").fill("projects-again");
  await dialog.getByRole("button", { name: "Restore" }).click();
  await page.getByRole("heading", { name: "projects-again", exact: true }).waitFor();
  assert.match(await cluster.endisk("volume", "list"), /projects-again/);
  assert.match(await cluster.endisk("repository", "list"), /usb .* yes +yes/);
});

test("the CHAP secret of a new host is shown only once", async () => {
  await page.goto(at(1, "/hosts"));
  await button("Add host").click();
  await page.getByLabel("Its name").fill("web1");
  await page.getByLabel("Its iSCSI name").fill("iqn.2026-11.endisk.test:web1");
  await page.getByRole("dialog").getByRole("button", { name: "Add host" }).click();
  const secret = await copied(page.getByRole("button", { name: "Copy: CHAP secret" }));
  assert.match(secret, /^\S{16}$/);
  await button("Done").click();
  await page.getByRole("rowheader", { name: "web1" }).waitFor();
  assert.ok(!(await page.content()).includes(secret));
});

test("running the command copied from the dashboard adds a brick", async () => {
  await page.goto(at(1, "/bricks"));
  await button("Add brick").click();
  const address = page.getByLabel("Address of the new machine");
  await address.fill(`${newMachine}:26003`);
  assert.equal(await address.and(page.locator(":invalid")).count(), 1);
  await address.fill(newMachine);
  await button("Show the command").click();
  const command = await copied(page.getByRole("button", { name: /^Copy: Command that starts/ }));
  paste(command.replace("/srv/endisk", join(cluster.folder, "new-brick")));
  await page.getByText("Brick 4 has joined").waitFor();
});

test("an admin switches volume balancing off and on", async () => {
  await page.goto(at(1, "/bricks"));
  const choice = page.getByRole("group", { name: "Volume balancing" });
  for (const name of ["Off", "On"]) {
    await choice.getByRole("button", { name, pressed: false }).click();
    await choice.getByRole("button", { name, pressed: true }).waitFor();
  }
});

test("a brick's failure updates the health summary without a layout shift", async () => {
  const inOrder = page.getByRole("heading", { name: "Everything is in order" });
  await page.goto(at(1));
  await inOrder.waitFor();
  // A page that was opened during a problem, such as the new brick's start, keeps its panels open.
  await page.reload();
  await inOrder.waitFor();
  cluster.kill(2);
  await page.getByRole("heading", { name: "Brick 2 is down" }).waitFor();
  await button("What to do").waitFor();
  assert.deepEqual(await movedParts(page), []);
  await button("What to do").click();
  const incidents = await page.locator(".incident").allInnerTexts();
  assert.equal(incidents.length, 1, `one cause is one message: ${incidents.join("\n\n")}`);
});

test("the brick's recovery updates the health summary", async () => {
  cluster.restartBrick(2);
  await page.getByRole("heading", { name: "Everything is in order" }).waitFor();
});

test("when the page's brick dies, a form says so, sign-out works, and links lead to the others", async () => {
  const { page: leaver, context } = await visit(browser, desk);
  const [link] = (await cluster.callApi("POST /v1/login-links")).links;
  await leaver.goto(at(1, `/login?as=leaver${new URL(link!).hash}`));
  await leaver.getByText("leaver", { exact: true }).waitFor();
  await page.goto(at(1, "/volumes/disk0"));
  await button("Take snapshot").click();
  cluster.kill(1);
  await page.getByRole("dialog").getByRole("button", { name: "Take snapshot" }).click();
  await page.getByRole("dialog").getByText("This brick does not answer").waitFor();
  await button("Cancel").click();
  await leaver.getByRole("button", { name: "Settings" }).click();
  await leaver.getByRole("button", { name: "Sign out" }).click();
  await leaver.getByText("You are signed out in this browser").waitFor();
  assert.equal(await leaver.evaluate("localStorage.length"), 0);
  const links = page.getByRole("link", { name: "Continue at brick" });
  await links.first().waitFor();
  assert.equal(await links.count(), 3);
  await links.first().click();
  await page.getByText("at brick 2").waitFor();
  assert.equal(page.url(), at(2, "/volumes/disk0"));
  assert.equal(await page.getByRole("heading", { name: "disk0" }).count(), 1);

  cluster.restartBrick(1);
  await leaver.getByRole("heading", { name: "Sign in" }).waitFor();
  await cluster.waitFor("the session to end", async () => {
    const { items } = await cluster.callApi("GET /v1/credentials");
    return !items.some(({ name }) => name === "leaver");
  });
  await context.close();
});

test("a user signs in with a login link, and cross-site requests are refused", async () => {
  await page.goto(at(2, "/access"));
  await button("Add user").click();
  await page.getByRole("radio", { name: /^Admin/ }).check();
  await button("Create link").click();
  const link = await copied(page.getByRole("button", { name: "Copy: Link for the new user" }));
  const { page: own, context } = await visit(browser, desk);
  await own.goto(link);
  await own.getByLabel("Name").fill("ada");
  await own.getByLabel("Password").fill("correct horse battery");
  await own.getByRole("button", { name: "Set password and sign in" }).click();
  await own.getByText("ada", { exact: true }).waitFor();
  const key = await own.evaluate<string>('localStorage.getItem("endisk-session-key")');
  // Another port gets the cookie, but not the key.
  await own.goto(at(3));
  await own.getByRole("heading", { name: "Sign in" }).waitFor();

  const cookie = (await context.cookies()).map(({ name, value }) => `${name}=${value}`).join("; ");
  const host = cluster.api(2);
  const json = "application/json";
  const change = {
    cookie,
    "endisk-session-key": key,
    host,
    origin: `http://${host}`,
    "content-type": json,
  };
  assert.equal(await postStatus(change), 200);
  // Cookies are shared between ports, so a request from another port's origin must be refused.
  assert.equal(await postStatus({ ...change, origin: "http://127.0.0.1:8099" }), 403);
  assert.equal(await postStatus({ ...change, host: "end.example" }), 403);
  await own.goto(at(2));
  await own.getByRole("button", { name: "Settings" }).click();
  await own.getByRole("button", { name: "Sign out" }).click();
  await own.getByRole("heading", { name: "Sign in" }).waitFor();
  assert.equal(await postStatus(change), 401);
  await context.close();
});

test("the page's own brick is drained and removed, and the page leads to another one", async () => {
  await page.goto(at(2, "/bricks"));
  const choose = async (item: string) => {
    await button("More for brick 2").click();
    await button(item).click();
  };
  await choose("Drain");
  await button("Drain").click();
  await cluster.waitFor("the drain to end", async () => {
    return (await cluster.tryEndisk("brick", "remove", "2", "--dry-run")).code === 0;
  });
  await choose("Remove");
  await page.getByLabel("to confirm").fill("brick 2");
  await button("Remove").click();
  await page.getByRole("heading", { name: "Brick 2 was removed from the cluster" }).waitFor();
  await page.getByRole("link", { name: "Continue at brick 3" }).click();
  await button("Add brick").click();
  await page.getByLabel("Address of the new machine").waitFor();
});

/** Posts a harmless change, and returns its status. fetch() cannot set the Host header. */
function postStatus(headers: Record<string, string>): Promise<number | undefined> {
  return new Promise((resolve, reject) => {
    const options = { method: "POST", headers };
    request(at(2, "/v1/rebalance"), options, (reply) => resolve(reply.resume().statusCode))
      .on("error", reject)
      .end(JSON.stringify({ mode: "on" }));
  });
}
