import assert from "node:assert/strict";
import { readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { Message } from "../../control/notify/message.ts";
import {
  mailPassword,
  startMailServer,
  startWebServer,
} from "../../control/notify/testing/receivers-io.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";

/** `endisk notify` with real bricks, a real HTTP server and a real SMTP server. */

const cluster = new RealCluster({ bricks: 3, restart: false, capacity: "256MiB" });
const web = await startWebServer();
const mail = await startMailServer();
const afterSeconds = 15;
const waitMsMax = 120_000;

function fileWith(name: string, text: string): string {
  const path = join(cluster.folder, name);
  writeFileSync(path, `${text}\n`, { mode: 0o600 });
  return path;
}

const notify = (...args: string[]) => cluster.endisk("notify", ...args);
const requestsTo = (name: string) => web.requests.filter(({ path }) => path.startsWith(`/${name}`));
const urlFile = (name: string) => fileWith(`${name}.txt`, `${web.url}/${name}/planted-url`);
const messages = (): Message[] => requestsTo("hook").map(({ body }) => JSON.parse(body));
const subjects = () => mail.mails.map((text) => /^Subject: (.*)/m.exec(text)![1]);

before(async () => {
  await cluster.start();
  await cluster.waitFullyReplicated();
  const delay = ["--after", `${afterSeconds}s`];
  await notify("add", "hook", "--webhook-file", urlFile("hook"), ...delay);
  await notify("add", "alive", "--heartbeat-file", urlFile("alive"));
  await notify(
    ...["add", "mail", "--smtp", mail.address, "--to", "ops@example.org", ...delay],
    ...["--password-file", fileWith("password.txt", mailPassword)],
    ...["--ca-file", fileWith("ca.pem", mail.ca)],
  );
});
after(() => cluster.dispose());

test("a killed brick causes one message by webhook and by mail, and one more when it is back", async () => {
  const expectMessages = async (count: number) => {
    const isTold = async () => messages().length >= count && mail.mails.length >= count;
    await cluster.waitFor(`message ${count}`, isTold, { limitMs: waitMsMax });
    await sleep(1500 * afterSeconds);
    const titles = messages().map(({ title }) => title);
    assert.equal(titles.length, count, titles.join("\n"));
    assert.deepEqual(subjects(), titles);
    return messages().at(-1)!;
  };
  // The leader is the hardest case, because it is the brick that would have sent the message.
  const killed = (await cluster.status()).leader!;
  const killedMs = Date.now();
  cluster.kill(killed);
  const down = await expectMessages(1);
  assert.match(down.title, new RegExp(`warning: brick ${killed} is down$`));
  assert.ok(down.began[0]!.effects.length > 0, "the brick causes several problems");
  assert.ok(Date.parse(down.at) - killedMs >= 1000 * afterSeconds);
  cluster.restartBrick(killed);
  const back = await expectMessages(2);
  assert.match(back.title, new RegExp(`resolved: brick ${killed} is down$`));
  assert.deepEqual(back.open, []);
  assert.deepEqual(mail.logins, [{ isSecure: true }, { isSecure: true }]);
  assert.ok(requestsTo("alive").length > 0);
});

test("`notify test` delivers a message, or says why it cannot; status shows lasting failures", async () => {
  assert.match(await notify("test", "mail"), /delivered a test message to mail/);
  assert.match(subjects().at(-1)!, /test: notifications reach you/);
  await notify("add", "broken", "--heartbeat-file", urlFile("broken"));
  await assert.rejects(notify("test", "broken"), /could not notify broken: it answered HTTP 500/);
  await cluster.waitFor(
    "a problem",
    async () => {
      const { problems } = (await cluster.callApi("GET /v1/overview")).health;
      return problems.some(({ code }) => code === "receiver_failing");
    },
    { limitMs: waitMsMax },
  );
  assert.match(
    await cluster.endisk("status"),
    /notifications to broken fail: it answered HTTP 500/,
  );
  assert.match(await notify("list"), /^broken +heartbeat .* yes /m);
});

test("wrong options are refused, and the error does not repeat a secret", async () => {
  const smtp = ["--smtp", mail.address, "--to", "ops@example.org"];
  const password = ["--password-file", join(cluster.folder, "password.txt")];
  const webhook = (url: string) => ["--webhook-file", fileWith("wrong.txt", url)];
  const refused = async (args: string[], expected: RegExp, name = "new") => {
    const failure = await notify("add", name, ...args).then(String, String);
    const said = /exit \d+: (.*)/.exec(failure)?.[1] ?? failure;
    assert.match(said, expected);
    assert.doesNotMatch(said, /planted/);
  };
  await refused([...smtp, ...password, "--tls", "off"], /no password without TLS/);
  await refused(webhook("http://ada:planted@127.0.0.1"), /no password without TLS/);
  await refused(webhook("example.org/planted"), /must begin with https/);
  await refused(["--webhook-file", "https://example.org/planted"], /takes a file/);
  await refused([...smtp, "--after", "1s"], /--after "1s" must be from 10 seconds/);
  await refused(smtp, /receiver mail exists/, "mail");
});

test("no output, log or file of a brick holds a URL or a password", async () => {
  const commands = [["notify", "list"], ["status"], ["events", "--all"], ["audit"]];
  const texts = [await cluster.metricsText(1), ...cluster.lines];
  for (const command of commands) texts.push(await cluster.endisk(...command, "--json"));
  assert.deepEqual(
    texts.filter((text) => text.includes("planted")),
    [],
  );
  const files = readdirSync(cluster.brickFolder(1), { recursive: true, encoding: "utf8" })
    .map((name) => join(cluster.brickFolder(1), name))
    .filter((path) => statSync(path, { throwIfNoEntry: false })?.isFile());
  const holding = (text: string) => files.filter((path) => readFileSync(path).includes(text));
  assert.notDeepEqual(holding("ops@example.org"), []);
  assert.deepEqual(holding("planted"), []);
  await notify("remove", "broken");
  assert.doesNotMatch(await cluster.endisk("status"), /notifications to broken/);
});
