import { lookupService } from "node:dns/promises";
import { once } from "node:events";
import { connect } from "node:net";
import { hostname } from "node:os";
import { unescape as decoded } from "node:querystring";
import { setTimeout as sleep } from "node:timers/promises";
import type { MailSettings, ReceiverSettings } from "../../../brick/cluster/records/receivers.ts";
import { excerptOf, printable, reasonOf } from "../../../brick/printable.ts";
import { parseAddress } from "../../../brick/rpc/address.ts";
import { KiB } from "../../../brick/sizes.ts";
import { noteCharactersMax } from "../../state/receivers/receiver-commands.ts";
import { type Message, type WebRequest, webRequests } from "../message.ts";

/**
 * Sends notifications by HTTP and SMTP. A receiver may hang or answer without end, and this thread
 * also serves volumes. So one deadline covers a whole delivery and closes its connection, and no
 * redirect is followed. A server's own words can quote the URL or the password, and every viewer
 * sees a failure in the status. So only a test, which answers an admin, passes them on.
 */

const deliveryMsMax = 20_000;
/** The wait for what is only nice to have: the text of a refusal, or the name of this machine. */
const detailMsMax = 2000;
const mailReplyBytesMax = 16 * KiB;
/** HTTP answers with a status of 1xx. */
const interimAnswersMax = 16;

const causes: Readonly<Record<string, string>> = {
  ECONNREFUSED: "the connection was refused",
  ECONNRESET: "the connection was closed",
  ECONNECTION: "the connection was closed",
  ENOTFOUND: "its host name is unknown",
  EAI_AGAIN: "no name server answers",
  EHOSTUNREACH: "there is no route to its host",
  ENETUNREACH: "there is no route to its network",
  EFBIG: "it answers too much",
  EAUTH: "the server refused the user or the password",
  ETLS: "the server offers no STARTTLS",
};

/** Implements `Deliver`. It never throws. */
export async function deliver(
  receiver: ReceiverSettings,
  secret: string,
  message: Message,
  timeoutMs = deliveryMsMax,
): Promise<string | null> {
  const { kind, mail, ca } = receiver;
  const ended = new AbortController();
  const link = { ca, signal: ended.signal };
  const late = Promise.withResolvers<string>();
  const timer = setTimeout(late.resolve, timeoutMs, `no answer came within ${timeoutMs / 1000} s`);
  const sent =
    kind === "mail"
      ? sendMail(mail!, secret, message, link)
      : sendRequest(secret, webRequests[kind](message), link);
  const explain = (error: Error) => {
    const why = printable(causeOf(error)).slice(0, noteCharactersMax);
    const said =
      message.status === "test" && excerptOf(withoutSecret(reasonOf(error), secret, mail));
    return said ? `${why} (${said})` : why;
  };
  const why = await Promise.race([sent.then(() => null, explain), late.promise]);
  clearTimeout(timer);
  ended.abort();
  return why;
}

/** Removes a password, or the parts of a URL, in each form in which they were sent. */
function withoutSecret(text: string, secret: string, mail: MailSettings | undefined): string {
  const base64 = (plain: string) => Buffer.from(plain).toString("base64");
  const url = mail ? null : URL.parse(secret);
  const parts = url
    ? [url.password, ...(`${url.username}${url.pathname}${url.search}`.match(/[^/?&=]{4,}/g) ?? [])]
    : [secret, base64(secret)];
  const login = url ? decoded(`${url.username}:${url.password}`) : `\0${mail?.user}\0${secret}`;
  return [base64(login), ...parts, ...parts.map((part) => decoded(part))]
    .filter((part) => part !== "")
    .sort((a, b) => b.length - a.length)
    .reduce((rest, part) => rest.replaceAll(part, "***"), text);
}

/** An error with END's own `summary`, and the server's words as its message. */
function refusal(summary: string, said: string): Error {
  return Object.assign(new Error(said), { summary });
}

interface Link {
  readonly ca: string | undefined;
  /** Closes the connection. */
  readonly signal: AbortSignal;
}

async function sendRequest(url: string, { body, ...head }: WebRequest, link: Link) {
  const { request } = process.getBuiltinModule(/^https:/i.test(url) ? "node:https" : "node:http");
  const asked = request(url, { ...head, ...link, agent: false });
  let interimCount = 0;
  asked.on("information", () => {
    interimCount += 1;
    if (interimCount > interimAnswersMax)
      asked.destroy(Object.assign(new Error(), { code: "EFBIG" }));
  });
  asked.on("error", () => {}).end(body);
  const [reply] = await once(asked, "response", { signal: link.signal });
  const { statusCode } = reply;
  if (statusCode >= 200 && statusCode < 300) return;
  const isRedirect = statusCode >= 300 && statusCode < 400;
  if (isRedirect) throw refusal(`it answered HTTP ${statusCode}; END follows no redirects`, "");
  const first = await ifSoon<IteratorResult<Buffer>>(
    reply[Symbol.asyncIterator]().next(),
    link.signal,
  );
  throw refusal(`it answered HTTP ${statusCode}`, String(first?.value ?? ""));
}

function ifSoon<Value>(value: Promise<Value>, signal: AbortSignal): Promise<Value | null> {
  return Promise.race([value, sleep(detailMsMax, null, { signal })]).catch(() => null);
}

/** RFC 5321 §4.1.4: the first of `names` that is a full one, or else the connection's address. */
export function heloName(names: readonly (string | undefined)[], address: string): string {
  const isFull = (name = "") => /^[a-z\d.-]+\.(?!local(?:domain)?$)[a-z][a-z\d-]*$/i.test(name);
  const literal = address.includes(":") ? `IPv6:${address.split("%")[0]}` : address;
  return names.find(isFull) ?? `[${literal}]`;
}

async function ownName(address: string, signal: AbortSignal): Promise<string> {
  const found = await ifSoon(lookupService(address, 0), signal);
  return heloName([hostname(), found?.hostname], address);
}

async function sendMail(mail: MailSettings, pass: string, message: Message, { ca, signal }: Link) {
  const { createTransport } = await import("nodemailer");
  const { server, tls, user, from, to } = mail;
  const connection = connect({ ...parseAddress(server), signal }).on("error", () => {});
  await once(connection, "connect");
  const transport = createTransport({
    ...parseAddress(server),
    connection,
    name: mail.helo ?? (await ownName(connection.localAddress!, signal)),
    secure: tls === "implicit",
    requireTLS: tls === "starttls",
    ignoreTLS: tls === "off",
    maxResponseSize: mailReplyBytesMax,
    ...(ca !== undefined && { tls: { ca } }),
    ...(user !== undefined && { auth: { user, pass } }),
  });
  // RFC 3834 §5: this header keeps out-of-office replies away.
  const headers = { "Auto-Submitted": "auto-generated" };
  const { title: subject, text, status } = message;
  const { rejected = [], rejectedErrors = [] } = await transport.sendMail({
    from,
    to: [...to],
    subject,
    text,
    headers,
  });
  // Only a test fails for some of its recipients: a retry would repeat the mail to the others.
  if (status !== "test" || rejected.length === 0) return;
  throw refusal(`the server refused ${rejected.join(", ")}`, rejectedErrors[0]?.message ?? "");
}

function causeOf(
  error: Error & { code?: string; command?: string; responseCode?: number; summary?: string },
): string {
  const { code = "no code", command, responseCode, message, summary } = error;
  if (summary !== undefined) return summary;
  if (responseCode && /^(?:EHLO|HELO)$/.test(command ?? "")) {
    return `the server answered ${responseCode} to ${command} (see --helo)`;
  }
  if (!responseCode && /cert|UNABLE_TO_/i.test(`${code} ${message}`)) {
    return "its certificate is expired, for another name, or not trusted (see --ca-file)";
  }
  if (/SSL routines/.test(message)) return "the TLS handshake failed; does this port speak TLS?";
  const reply = responseCode && `the server answered ${responseCode} to ${command}`;
  return causes[code] ?? (reply || `the connection failed (${code})`);
}
