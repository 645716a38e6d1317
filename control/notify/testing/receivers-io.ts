import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { createServer, type IncomingHttpHeaders } from "node:http";
import type { AddressInfo, Server } from "node:net";
import { text } from "node:stream/consumers";
import { SMTPServer, type SMTPServerOptions } from "smtp-server";
import { selfSignedCertificate } from "../../api/self-signed.ts";

/** Real servers on loopback that receive notifications. */

export const mailPassword = "planted-mail-password";

export function loopbackCertificate() {
  const keys = generateKeyPairSync("ec", { namedCurve: "P-256" });
  const [fromMs, untilMs] = [Date.now() - 3_600_000, Date.now() + 3_600_000];
  const about = { names: ["127.0.0.1"], serial: Buffer.alloc(16, 1), fromMs, untilMs };
  const key = keys.privateKey.export({ type: "pkcs8", format: "pem" }).toString();
  return { key, cert: selfSignedCertificate({ keys, ...about }) };
}

/** Returns HOST:PORT. The server does not keep the process alive. */
export async function listening(server: Server): Promise<string> {
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Records every request. A path that begins with /broken gets 500. */
export async function startWebServer() {
  const requests: { path: string; headers: IncomingHttpHeaders; body: string }[] = [];
  const server = createServer(async (request, reply) => {
    const { url: path = "", headers } = request;
    requests.push({ path, headers, body: await text(request) });
    reply.writeHead(path.startsWith("/broken") ? 500 : 204).end();
  });
  return { url: `http://${await listening(server)}`, requests };
}

/** Records every login and mail. It would take a password in the clear, and knows no `nobody`. */
export async function startMailServer(options: SMTPServerOptions = {}) {
  const { key, cert } = loopbackCertificate();
  const logins: { isSecure: boolean }[] = [];
  const mails: string[] = [];
  const smtp = new SMTPServer({
    ...{ key, cert, allowInsecureAuth: true, authOptional: true, disableReverseLookup: true },
    onAuth: ({ username, password }, { secure }, answer) => {
      logins.push({ isSecure: secure });
      if (password === mailPassword) answer(null, { user: username });
      else answer(new Error(`${password} is wrong`));
    },
    onRcptTo: ({ address }, _session, answer) =>
      answer(address.startsWith("nobody") ? new Error("unknown") : null),
    onData: async (stream, _session, answer) => {
      mails.push(await text(stream));
      answer();
    },
    ...options,
  });
  smtp.on("error", () => {});
  return { address: await listening(smtp.server), ca: cert, logins, mails };
}
