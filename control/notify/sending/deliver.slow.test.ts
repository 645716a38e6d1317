import assert from "node:assert/strict";
import { createServer as createHttpServer } from "node:http";
import { createServer as createHttpsServer } from "node:https";
import { createServer, type Socket } from "node:net";
import { test } from "node:test";
import type { MailSettings, ReceiverSettings } from "../../../brick/cluster/records/receivers.ts";
import { messageOf } from "../message.ts";
import {
  listening,
  loopbackCertificate,
  mailPassword,
  startMailServer,
  startWebServer,
} from "../testing/receivers-io.ts";
import { deliver, heloName } from "./deliver-io.ts";

const message = messageOf({ id: "1", cluster: "c".repeat(32), brick: 1, wallMs: 0 });
const alarm = { ...message, status: "warning" } as const;
const webhook: ReceiverSettings = { id: "", name: "ops", kind: "json", afterMs: 0, sealed: "" };

function mailTo(server: { address: string; ca?: string }, more: Partial<MailSettings> = {}) {
  const addresses = { from: "end@example.org", to: ["ops@example.org"], user: "end" };
  const mail = { server: server.address, tls: "starttls", ...addresses, ...more } as const;
  return { ...webhook, kind: "mail", mail, ca: server.ca } as const;
}

test("each kind of webhook gets its format, and a heartbeat gets no content", async () => {
  const { url, requests } = await startWebServer();
  for (const kind of ["json", "slack", "ntfy", "heartbeat"] as const) {
    assert.equal(await deliver({ ...webhook, kind }, `${url}/a?b=c`, message), null);
  }
  const [json, slack, ntfy, heartbeat] = requests;
  assert.deepEqual([json!.path, JSON.parse(json!.body)], ["/a?b=c", message]);
  assert.equal(JSON.parse(slack!.body).text, `*${message.title}*\n${message.text}`);
  assert.deepEqual([ntfy!.headers.title, ntfy!.body], [message.title, message.text]);
  assert.equal(heartbeat!.body, "");
  assert.equal(await deliver(webhook, `${url}/broken`, message), "it answered HTTP 500");
  assert.equal(await deliver(webhook, "http://127.0.0.1:1", alarm), "the connection was refused");
});

test("HTTPS needs a trusted certificate, and then carries the URL's login", async () => {
  const { key, cert } = loopbackCertificate();
  const logins: unknown[] = [];
  const server = createHttpsServer({ key, cert }, (request, reply) => {
    logins.push(request.headers.authorization);
    reply.end();
  });
  const url = `https://ada:secret@${await listening(server)}`;
  assert.match((await deliver(webhook, url, message))!, /^its certificate/);
  assert.equal(await deliver({ ...webhook, ca: cert }, url, message), null);
  assert.deepEqual(logins, [`Basic ${btoa("ada:secret")}`]);
});

test("mail is sent with STARTTLS, with implicit TLS, and without login to a plain relay", async () => {
  for (const tls of ["starttls", "implicit", "off"] as const) {
    const server = await startMailServer({ secure: tls === "implicit" });
    const receiver = mailTo(server, { tls, ...(tls === "off" && { user: undefined }) });
    assert.equal(await deliver(receiver, mailPassword, message), null);
    assert.match(server.mails.join(), /^Subject: END cccccccc test: notifications reach you/m);
    assert.deepEqual(server.logins, tls === "off" ? [] : [{ isSecure: true }]);
  }
});

test("no password goes to a server without STARTTLS, or with an unknown certificate", async () => {
  const plain = await startMailServer({ disabledCommands: ["STARTTLS"] });
  assert.match((await deliver(mailTo(plain), mailPassword, message))!, /no STARTTLS/);
  const { address, logins } = await startMailServer();
  assert.match((await deliver(mailTo({ address }), mailPassword, message))!, /^its certificate/);
  assert.deepEqual([...plain.logins, ...logins], []);
});

test("a refused login or recipient is reported without the server's text", async () => {
  const server = await startMailServer();
  const refused = await deliver(mailTo(server), "guess", alarm);
  assert.equal(refused, "the server refused the user or the password");
  const unknown = mailTo(server, { to: ["nobody@example.org"] });
  assert.equal(await deliver(unknown, mailPassword, alarm), "the server answered 550 to RCPT TO");
});

test("a test passes on what the server said, without the secret", async () => {
  const server = await startMailServer();
  assert.match((await deliver(mailTo(server), "guess", message))!, /535 \*\*\* is wrong\)$/);
  const some = mailTo(server, { to: ["ops@a.org", "nobody@a.org"] });
  assert.match(
    (await deliver(some, mailPassword, message))!,
    /^the server refused nobody@a.org .*550 unknown/,
  );
  assert.match((await deliver(mailTo({ address: server.address }), "", message))!, /self-signed/);
  const web = createHttpServer(({ url, headers }, reply) => {
    reply.writeHead(404).end(`<p>no channel at ${url} for ${headers.authorization}</p>`);
  });
  const url = `http://ada:pw@${await listening(web)}/T0123?key=s3cret`;
  const said = "it answered HTTP 404 (no channel at /***?key=*** for Basic ***)";
  assert.equal(await deliver(webhook, url, message), said);
  assert.equal(await deliver(webhook, url, alarm), "it answered HTTP 404");
});

test("mail greets with the given name, else a full name, else the connection's address", async () => {
  const names: string[] = [];
  const server = await startMailServer({
    onMailFrom: (_from, { hostNameAppearsAs }, answer) => {
      names.push(hostNameAppearsAs);
      answer();
    },
  });
  await deliver(mailTo(server, { helo: "end.example.org" }), mailPassword, message);
  assert.deepEqual(names, ["end.example.org"]);
  assert.equal(heloName(["a", "a.example.org"], "10.0.0.1"), "a.example.org");
  assert.equal(heloName(["a.localdomain", "10.0.0.1"], "10.0.0.1"), "[10.0.0.1]");
  assert.equal(heloName(["a", undefined], "fe80::1%eth0"), "[IPv6:fe80::1]");
});

const flood = (first: string, again: string) => (socket: Socket) => {
  const more = () => socket.write(again.repeat(1000), (error) => error || setImmediate(more));
  socket.write(first, more);
};

const late = /^no answer came within/;
const failed = /^the connection (?:failed|was closed)/;
const hostile: [what: string, "json" | "mail", (socket: Socket) => unknown, RegExp][] = [
  ["says nothing", "json", () => {}, late],
  ["says nothing", "mail", () => {}, late],
  ["redirects", "json", flood("HTTP/1.1 307 x\r\nlocation: /\r\n\r\n", "x"), /no redirects$/],
  ["sends an endless body", "json", flood("HTTP/1.1 200 OK\r\n\r\n", "x"), /^null$/],
  ["sends an endless refusal", "json", flood("HTTP/1.1 400 x\r\n\r\n", "x"), /^.{20,400}$/],
  ["sends endless headers", "json", flood("HTTP/1.1 200 OK\r\n", "a: b\r\n"), failed],
  ["sends endless interim answers", "json", flood("", "HTTP/1.1 102 x\r\n\r\n"), /too much/],
  ["sends an endless line", "mail", flood("220 ", "x"), failed],
  ["sends an endless reply", "mail", flood("", "220-x\r\n"), failed],
  ["sends endless replies", "mail", flood("", "220 x\r\n"), /./],
];

for (const [what, kind, behave, expected] of hostile) {
  test(`a receiver of ${kind} that ${what} is cut off`, { timeout: 30_000 }, async () => {
    const closed = Promise.withResolvers();
    const server = createServer((socket) => {
      behave(
        socket
          .on("error", () => {})
          .on("close", closed.resolve)
          .resume(),
      );
    });
    const address = await listening(server);
    const receiver = kind === "mail" ? mailTo({ address }) : webhook;
    const timeoutMs = expected === late ? 300 : 60_000;
    const why = await deliver(receiver, `http://${address}/planted`, message, timeoutMs);
    assert.match(String(why), expected);
    await closed.promise;
  });
}
