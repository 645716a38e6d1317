import { z } from "zod";
import { type ReceiverRecord, receiverKinds } from "../../../brick/cluster/records/receivers.ts";
import { parseAddress } from "../../../brick/rpc/address.ts";
import { messageOf } from "../../notify/message.ts";
import { deliverSealed } from "../../notify/sending/notifier.ts";
import { pemCertificates } from "../../state/accounts/account-schema.ts";
import { receiverSecretBytesMax } from "../../state/bricks/secret-commands.ts";
import {
  afterSeconds,
  caCertificates,
  mailFields,
  receiverName,
} from "../../state/receivers/receiver-commands.ts";
import type { Admin } from "../admin/admin.ts";
import { pageInput, pageOf } from "../admin/lists.ts";
import { Refusal } from "../admin/refusal.ts";
import { route } from "../admin/route.ts";
import { readCertificate } from "../certificate.ts";
import {
  about,
  brickNumber,
  count,
  knownTime,
  listOf,
  problems,
  time,
} from "../resources/fields.ts";
import { openReceiverSecret, sealIvBytes, sealReceiverSecret, secretFor } from "../secret-seal.ts";

const afterSecondsDefault = 120;
/** RFC 8314 §3.3: mail submission with implicit TLS. */
const implicitTlsPort = 465;

const kind = about(z.enum(receiverKinds), "json, slack and ntfy are formats of webhooks");

const receiver = z
  .object({
    name: z.string(),
    kind,
    afterSeconds: about(count.optional(), "how long a problem lasts before it is announced"),
    mail: z.object(mailFields).optional(),
    messages: about(count, "how many messages about the cluster's problems it has got"),
    open: about(z.array(z.string()), "the problems that it was told of, and that are not resolved"),
    fault: about(z.string().optional(), "why deliveries keep failing, or that a test has failed"),
    failingSince: time.optional(),
    problems,
  })
  .meta({ id: "Receiver" });
export type Receiver = z.infer<typeof receiver>;

const newReceiver = z.object({
  name: receiverName,
  kind,
  url: about(z.string().optional(), "for all kinds but mail; a secret, which no reply has"),
  mail: z
    .object({
      ...mailFields,
      tls: about(mailFields.tls.optional(), "absent: implicit on port 465, else starttls"),
      from: about(mailFields.from.optional(), "absent: the first recipient"),
    })
    .optional(),
  password: about(z.string().min(1).optional(), "of mail.user; no reply has it"),
  afterSeconds: about(afterSeconds.optional(), `absent: ${afterSecondsDefault}`),
  ca: about(caCertificates.optional(), "PEM certificates to trust instead of public authorities"),
});
type NewReceiver = z.infer<typeof newReceiver>;

export const receiverRoutes = {
  "GET /v1/receivers": route({
    summary: "List the receivers of notifications, without their secrets",
    role: "admin",
    commands: ["notify list"],
    input: z.object(pageInput),
    reply: listOf(receiver),
    act: async (admin, input) => {
      const { receivers = [] } = await admin.fresh();
      return pageOf(receivers.map(receiverView), ({ name }) => name, input);
    },
  }),
  "POST /v1/receivers": route({
    summary: "Send notifications to a webhook or by mail, or heartbeats to a URL",
    role: "admin",
    commands: ["notify add"],
    input: newReceiver,
    reply: receiver,
    act: addReceiver,
  }),
  "POST /v1/receivers/{name}/test": route({
    summary: "Send a test message from this brick",
    role: "admin",
    commands: ["notify test"],
    input: z.object({ name: receiverName }),
    reply: z.object({
      brick: about(brickNumber, "the brick that sent it"),
      fault: about(z.string().optional(), "why it was not delivered"),
    }),
    act: async (admin, { name }) => {
      const record = await freshReceiver(admin, name);
      const { node, state, deps } = admin;
      const [id, brick] = [`${admin.newId()}-test`, node.number];
      const message = messageOf({ id, cluster: state.clusterId, brick, wallMs: admin.wallMs() });
      const fault = await deliverSealed(node, deps.deliver, { state, receiver: record, message });
      // Viewers see what is recorded, so it ends before a recipient and before the server's words.
      const why = fault?.split(/ \(| \S+@/)[0] ?? null;
      const isNews = (fault === null) !== (record.failure === undefined);
      if (isNews) await admin.change({ type: "noteDelivery", id: record.id, why });
      return fault === null ? { brick } : { brick, fault };
    },
  }),
  "POST /v1/receivers/{name}/remove": route({
    summary: "Stop the notifications to a receiver, and forget its secret",
    role: "admin",
    commands: ["notify remove"],
    input: z.object({ name: receiverName }),
    reply: z.object({}),
    act: (admin, { name }) => admin.change({ type: "removeReceiver", name }),
  }),
};

async function addReceiver(admin: Admin, given: NewReceiver): Promise<Receiver> {
  const { name, kind, url, password, afterSeconds = afterSecondsDefault } = given;
  const secret = url ?? password ?? "";
  const wrong = kind === "mail" ? wrongMail(given) : wrongUrl(given);
  if (wrong !== null) throw new Refusal("invalid", wrong);
  if (Buffer.byteLength(secret) > receiverSecretBytesMax) {
    throw new Refusal("invalid", `a URL or password has at most ${receiverSecretBytesMax} bytes`);
  }
  if (given.ca !== undefined && (given.mail?.tls === "off" || /^http:/i.test(url ?? ""))) {
    throw new Refusal("invalid", "ca means nothing without TLS; use TLS, or leave it out");
  }
  // Certificates are stored unsealed, and many PEM files also hold a private key.
  const ca = given.ca === undefined ? undefined : pemCertificates(given.ca).join("\n");
  if (ca !== undefined && readCertificate(ca) === null) {
    throw new Refusal("invalid", "ca: this is not a certificate in PEM text");
  }
  await admin.fresh();
  const id = admin.newId();
  const iv = admin.deps.random(sealIvBytes);
  const sealed = sealReceiverSecret(admin.clusterSecret, id, secret, iv);
  const settings = { id, name, kind, sealed, ca, afterMs: 1000 * afterSeconds };
  await admin.submit({ type: "addReceiver", ...settings, mail: mailSettings(given) });
  return receiverView(await freshReceiver(admin, name));
}

export function existingReceiver(admin: Admin, given: NewReceiver) {
  const { state, node } = admin;
  const known = state.receivers?.find(({ name }) => name === given.name);
  if (known === undefined) return undefined;
  const { kind, url, password, afterSeconds = afterSecondsDefault } = given;
  const secret = openReceiverSecret(secretFor(node.secrets, state, known.sealed), known);
  const fields = {
    kind: [known.kind, kind],
    [kind === "mail" ? "password" : "url"]: [secret, url ?? password ?? ""],
    mail: [known.mail, mailSettings(given)],
    afterSeconds: [known.afterMs / 1000, afterSeconds],
    ca: [known.ca, given.ca && pemCertificates(given.ca).join("\n")],
  } as const;
  return { fields, show: () => receiverView(known) };
}

function mailSettings({ mail }: NewReceiver) {
  if (mail === undefined) return undefined;
  const usual = parseAddress(mail.server).port === implicitTlsPort ? "implicit" : "starttls";
  return { ...mail, tls: mail.tls ?? usual, from: mail.from ?? mail.to[0]! } as const;
}

function wrongMail({ mail, url, password }: NewReceiver): string | null {
  if (mail === undefined || url !== undefined) return "the kind mail needs mail, and takes no url";
  if ((mail.user === undefined) !== (password === undefined)) {
    return "a login needs both a user and a password";
  }
  if (mail.tls !== "off" || password === undefined) return null;
  return "END sends no password without TLS: use starttls or implicit, or no login";
}

/** No text quotes the URL. */
function wrongUrl({ kind, url, mail, password, afterSeconds }: NewReceiver): string | null {
  if (url === undefined || mail !== undefined || password !== undefined) {
    return `the kind ${kind} needs url, and takes neither mail nor password`;
  }
  if (kind === "heartbeat" && afterSeconds !== undefined) {
    return "a heartbeat is sent every minute, and has no delay";
  }
  const parsed = /^https?:\/\/\S+$/i.test(url) ? URL.parse(url) : null;
  if (parsed === null) return "the URL must begin with https:// or http://, and have no spaces";
  if (parsed.protocol === "https:" || parsed.username + parsed.password === "") return null;
  return "END sends no password without TLS: a URL with a login must begin with https://";
}

async function freshReceiver(admin: Admin, name: string): Promise<ReceiverRecord> {
  const record = (await admin.fresh()).receivers?.find((known) => known.name === name);
  if (record === undefined) throw new Refusal("not_found", `there is no receiver ${name}`);
  return record;
}

function receiverView(record: ReceiverRecord): Receiver {
  const { name, kind, afterMs, mail, sentCount, announced, failure } = record;
  return {
    ...{ name, kind, mail, messages: sentCount },
    afterSeconds: kind === "heartbeat" ? undefined : afterMs / 1000,
    open: announced.map(({ what }) => what),
    ...(failure && { fault: failure.why, failingSince: knownTime(failure.sinceMs) }),
  };
}
