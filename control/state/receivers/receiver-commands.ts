import { z } from "zod";
import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import {
  mailTlsModes,
  type ReceiverRecord,
  receiverKinds,
} from "../../../brick/cluster/records/receivers.ts";
import { isSealedBefore, refuseOldSeal, sealedReceiverSecret } from "../bricks/secret-commands.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import { addingCommand, type CommandIn, counter, id128, plainCommand } from "../command-row.ts";
import { reachableAddress, shortName } from "../values.ts";

/** The commands about receivers of notifications. control/notify/ sends the messages. */

const recipientsMax = 16;
const announcedMax = 1024;
/** The longest text in an announcement or a failure. */
export const noteCharactersMax = 200;

export const receiverName = shortName("receiver");
const afterRule = "must be from 10 seconds to 1 day";
export const afterSeconds = z.number().int().min(10, afterRule).max(86_400, afterRule);
export const mailAddress = z
  .string()
  .max(254)
  .regex(/^[\w.!#$%&'*+/=?^{|}~-]+@[A-Za-z0-9.-]+$/, "is not a mail address like ops@example.org");
export const mailFields = {
  server: reachableAddress,
  tls: z.enum(mailTlsModes, { error: "must be starttls, implicit or off" }),
  from: mailAddress,
  to: z.array(mailAddress).min(1).max(recipientsMax).readonly(),
  user: z.string().min(1).max(254).optional(),
  helo: z
    .string()
    .regex(
      /^(?:[A-Za-z0-9][A-Za-z0-9.-]{0,252}|\[(?:IPv6:)?[0-9A-Fa-f.:]{2,45}\])$/,
      "is not a host name, or an address as in [192.0.2.1]",
    )
    .optional(),
};
export const caCertificates = z.string().max(16 * 1024);

const note = z.string().max(noteCharactersMax);
const announcement = z.object({
  code: note,
  subject: note,
  severity: z.enum(["warning", "critical"]),
  what: note,
});

export const receiverCommands = {
  addReceiver: addingCommand(addReceiver, {
    id: id128,
    name: receiverName,
    kind: z.enum(receiverKinds),
    afterMs: counter,
    sealed: sealedReceiverSecret,
    mail: z.object(mailFields).optional(),
    ca: caCertificates.optional(),
  }),
  removeReceiver: plainCommand(removeReceiver, { name: receiverName }),
  /** Records that the message with the number `sentCount` was delivered, and what it left open. */
  noteMessage: plainCommand(noteMessage, {
    id: id128,
    sentCount: counter,
    announced: z.array(announcement).max(announcedMax).readonly(),
  }),
  /** Records why deliveries keep failing, or with null that they work again. */
  noteDelivery: plainCommand(noteDelivery, { id: id128, why: note.nullable() }),
};
type CommandOf<Type> = CommandIn<typeof receiverCommands, Type>;

function addReceiver(state: ClusterState, command: CommandOf<"addReceiver">): Applied {
  const { id, name, kind, afterMs, sealed, mail, ca } = command;
  const { receivers = [] } = state;
  if (receivers.some((known) => known.name === name || known.id === id)) {
    const how = `choose another name, or run \`endisk notify remove ${name}\` first`;
    return refuse(state, "taken", `receiver ${name} exists: ${how}`);
  }
  if ((kind === "mail") !== (mail !== undefined)) {
    return refuse(state, "bad_value", "the field mail is needed for the kind mail, and only there");
  }
  if (isSealedBefore(state, sealed)) return refuseOldSeal(state);
  const settings = { id, name, kind, afterMs, sealed, ...(mail && { mail }), ...(ca && { ca }) };
  const added = { ...settings, sentCount: 0, announced: [] };
  return done({ ...state, receivers: [...receivers, added] });
}

function removeReceiver(state: ClusterState, { name }: CommandOf<"removeReceiver">): Applied {
  const { receivers = [] } = state;
  const left = receivers.filter((known) => known.name !== name);
  if (left.length < receivers.length) return done({ ...state, receivers: left });
  return refuse(state, "unknown", `there is no receiver ${name}`);
}

function noteMessage(state: ClusterState, command: CommandOf<"noteMessage">): Applied {
  const { id, sentCount, announced } = command;
  const known = state.receivers?.find((receiver) => receiver.id === id);
  if (known?.sentCount !== sentCount - 1) {
    return refuse(state, "stale", `message ${sentCount} is not the next one of receiver ${id}`);
  }
  return withReceiver(state, { ...known, sentCount, announced });
}

function noteDelivery(state: ClusterState, { id, why }: CommandOf<"noteDelivery">): Applied {
  const known = state.receivers?.find((receiver) => receiver.id === id);
  if (known === undefined) return refuse(state, "unknown", `there is no receiver ${id}`);
  const { failure, ...working } = known;
  if (why === (failure?.why ?? null)) return refuse(state, "no_change", "that is known already");
  if (why === null) return withReceiver(state, working);
  const sinceMs = failure?.sinceMs ?? state.wallTimeMs;
  return withReceiver(state, { ...working, failure: { sinceMs, why } });
}

function withReceiver(state: ClusterState, changed: ReceiverRecord): Applied {
  const receivers = state.receivers!.map((known) => (known.id === changed.id ? changed : known));
  return done({ ...state, receivers });
}
