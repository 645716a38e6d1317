import type { Announcement, ReceiverSettings } from "../../brick/cluster/records/receivers.ts";
import { printable } from "../../brick/printable.ts";
import type { Problem } from "../api/resources/cluster-resources.ts";
import { timeOf } from "../api/resources/fields.ts";
import { capital } from "../state/counted-text.ts";
import type { News } from "./problem-watch.ts";

/** The text of a notification, and its form for each kind of receiver. */

/**
 * Discord refuses more than 2,000 characters, and has the lowest limit of the services that take
 * Slack's format. ntfy turns more than 4,096 bytes into an attachment, or refuses them.
 */
const chatBytesMax = { slack: 2000, ntfy: 4000 };
const titleCharactersMax = 160;

/** A notification. A webhook of the format `json` gets exactly this. */
export interface Message {
  /** A message that is sent again has the same id. */
  readonly id: string;
  readonly cluster: string;
  /** The brick that sent it. */
  readonly brick: number;
  readonly at: string;
  readonly status: "critical" | "warning" | "resolved" | "test";
  readonly title: string;
  readonly text: string;
  readonly began: readonly Problem[];
  readonly resolved: readonly Announcement[];
  /** All problems that were announced and are not resolved, including `began`. */
  readonly open: readonly Announcement[];
}

/** Sends one message. Resolves to null, or to why it failed, in words that hold no secret. */
export type Deliver = (
  receiver: ReceiverSettings,
  secret: string,
  message: Message,
) => Promise<string | null>;

export interface Origin extends Pick<Message, "id" | "cluster" | "brick"> {
  readonly wallMs: number;
}

/** The message with this news. Without news, it is a test. */
export function messageOf({ wallMs, ...origin }: Origin, news?: News): Message {
  const { began = [], resolved = [], announced: open = [] } = news ?? {};
  const [first, ...others] = began.length > 0 ? began : resolved;
  const worst = began.some(({ severity }) => severity === "critical") ? "critical" : "warning";
  const status = first === undefined ? "test" : began.length > 0 ? worst : "resolved";
  const what = first?.what.slice(0, titleCharactersMax) ?? "notifications reach you";
  const more = others.length > 0 ? ` (and ${others.length} more)` : "";
  const at = timeOf(wallMs);
  const isOld = (known: Announcement) =>
    !began.some(({ code, subject }) => code === known.code && subject === known.subject);
  const paragraphs = [
    ...began.map(problemLines),
    resolved.map((known) => `Resolved: ${known.what}`),
    open.filter(isOld).map((known) => `Still open: ${known.what}`),
    [
      `Sent by brick ${origin.brick} of cluster ${origin.cluster} at ${at}.`,
      "`endisk status` shows all problems as they are now.",
    ],
  ];
  const title = printable(`END ${origin.cluster.slice(0, 8)} ${status}: ${what}${more}`);
  const text = paragraphs
    .filter((lines) => lines.length > 0)
    .map((lines) => lines.map(printable).join("\n"))
    .join("\n\n");
  return { ...origin, at, status, title, text, began, resolved, open };
}

function problemLines({ severity, what, since, effects, doing, advice }: Problem): string[] {
  return [
    `${capital(severity)}: ${what}${since === undefined ? "" : `, since ${since}`}`,
    ...effects.map((effect) => `So: ${effect.what}`),
    `Meanwhile: ${doing}`,
    `What to do: ${advice}`,
  ];
}

export interface WebRequest {
  readonly method: "GET" | "POST";
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string;
}

const json = { "content-type": "application/json" };
const ntfyPriorities = { critical: "5", warning: "4", resolved: "3", test: "3" };

/** The HTTP request for each kind of receiver that has a URL. */
export const webRequests = {
  json: (message) => ({ method: "POST", headers: json, body: JSON.stringify(message) }),
  slack: (message) => {
    // Slack takes what stands in angle brackets for a link or a mention.
    const escaped = (text: string) =>
      `*${message.title}*\n${text}`
        .replaceAll("&", "&amp;")
        .replaceAll("<", "&lt;")
        .replaceAll(">", "&gt;");
    const text = chatText(message, chatBytesMax.slack, escaped);
    return { method: "POST", headers: json, body: JSON.stringify({ text }) };
  },
  ntfy: (message) => ({
    method: "POST",
    headers: {
      "content-type": "text/plain; charset=utf-8",
      title: message.title.replace(/[^ -~]/g, "?"),
      priority: ntfyPriorities[message.status],
    },
    body: chatText(message, chatBytesMax.ntfy, (text) => text),
  }),
  heartbeat: () => ({ method: "GET", headers: {}, body: "" }),
} satisfies Record<Exclude<ReceiverSettings["kind"], "mail">, (message: Message) => WebRequest>;

/** A message that is too long loses its advice first, so that it names as many problems as fit. */
function chatText(message: Message, bytesMax: number, format: (text: string) => string): string {
  const fits = (text: string) => Buffer.byteLength(text) <= bytesMax;
  const whole = format(message.text);
  if (fits(whole)) return whole;
  const lines = [
    ...message.began.map(({ severity, what }) => `${capital(severity)}: ${what}`),
    ...message.resolved.map(({ what }) => `Resolved: ${what}`),
  ].map((line) =>
    printable(line.length > titleCharactersMax ? `${line.slice(0, titleCharactersMax)}...` : line),
  );
  const firstOf = (count: number) => {
    const more = count < lines.length ? [`And ${lines.length - count} more.`] : [];
    return format(
      [...lines.slice(0, count), ...more, "`endisk status` shows the rest."].join("\n"),
    );
  };
  let count = 0;
  while (count < lines.length && fits(firstOf(count + 1))) count += 1;
  return firstOf(count);
}
