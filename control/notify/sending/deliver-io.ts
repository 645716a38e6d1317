import { once } from "node:events";
import { connect } from "node:net";
import type { MailSettings, ReceiverSettings } from "../../../brick/cluster/records/receivers.ts";
import { printable } from "../../../brick/printable.ts";
import { parseAddress } from "../../../brick/rpc/address.ts";
import { KiB } from "../../../brick/sizes.ts";
import { noteCharactersMax } from "../../state/receivers/receiver-commands.ts";
import { type Message, type WebRequest, webRequests } from "../message.ts";

/**
 * Sends notifications by HTTP and SMTP. A receiver may hang or answer without end, and this thread
 * also serves volumes. So one deadline covers a whole delivery and closes its connection, no body
 * is read, and no redirect is followed. Error messages can quote a URL, so only codes are reported.
 */

const deliveryMsMax = 20_000;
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
  const why = await Promise.race([sent.catch(causeOf), late.promise]);
  clearTimeout(timer);
  ended.abort();
  return why && printable(why).slice(0, noteCharactersMax);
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
  const [{ statusCode }] = await once(asked, "response", { signal: link.signal });
  if (statusCode >= 200 && statusCode < 300) return null;
  const isRedirect = statusCode >= 300 && statusCode < 400;
  return `it answered HTTP ${statusCode}${isRedirect ? "; END follows no redirects" : ""}`;
}

async function sendMail(mail: MailSettings, pass: string, message: Message, { ca, signal }: Link) {
  const { createTransport } = await import("nodemailer");
  const { server, tls, user, from, to } = mail;
  const connection = connect({ ...parseAddress(server), signal }).on("error", () => {});
  await once(connection, "connect");
  const transport = createTransport({
    ...parseAddress(server),
    connection,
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
  const { rejected = [] } = await transport.sendMail({ from, to: [...to], subject, text, headers });
  // Only a test fails for some of its recipients: a retry would repeat the mail to the others.
  return status === "test" && rejected.length > 0
    ? `the server refused ${rejected.join(", ")}`
    : null;
}

function causeOf(
  error: Error & { code?: string; command?: string; responseCode?: number },
): string {
  const { code = "no code", command, responseCode, message } = error;
  if (/cert|UNABLE_TO_/i.test(`${code} ${message}`)) {
    return "its certificate is expired, for another name, or not trusted (see --ca-file)";
  }
  if (/SSL routines/.test(message)) return "the TLS handshake failed; does this port speak TLS?";
  const reply = responseCode && `the server answered ${responseCode} to ${command}`;
  return causes[code] ?? (reply || `the connection failed (${code})`);
}
