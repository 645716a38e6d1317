import { z } from "zod";
import { assert } from "../../brick/assert.ts";
import { raftLimits } from "../raft/raft-limits.ts";
import { commandTable } from "./cluster-machine.ts";
import { brickNumber, type CommandIn, counter, type InScope } from "./command-row.ts";
import { projectName } from "./values.ts";
import { wrongValuesText } from "./wrong-values.ts";

/**
 * The commands that change the cluster state, encoded as payloads of Raft entries. The leader
 * validates each command before it proposes it (proposals.ts), and every brick skips a committed
 * entry that is invalid.
 *
 * A build that adds a command, a field or a value must wait for a feature level before it uses
 * that. A brick that meets a newer version, an unknown command or an unknown field stops rather
 * than let its state diverge.
 */
const envelopeVersion = 1;

const byCharactersMax = 200;
export const commandBytesMax = 256 * 1024;
assert(commandBytesMax <= raftLimits.payloadBytesMax);

export type Command = CommandIn<typeof commandTable> & InScope;
export type CommandOf<Type extends Command["type"]> = Extract<Command, { type: Type }>;

const [first, ...others] = Object.entries(commandTable).map(([type, { fields }]) =>
  z.object({ type: z.literal(type), ...fields, scope: projectName.optional() }),
);
const command = z.discriminatedUnion("type", [
  first!,
  ...others,
]) as z.ZodType as z.ZodType<Command>;

/**
 * Identifies one submission. A retry carries the same id, and is applied only once. `settled` is
 * the lowest sequence that the submitter still waits for; results below it are dropped.
 */
const commandId = z.object({
  brick: brickNumber,
  boot: counter,
  sequence: counter,
  settled: counter,
});
export type CommandId = z.infer<typeof commandId>;

const envelope = z.object({
  version: z.literal(envelopeVersion),
  id: commandId.nullable(),
  /** The leader's estimate of cluster time, or 0 if it has none. */
  timeMs: counter,
  /** The leader's wall clock and brick number, for the event log. Absent if unknown. */
  wallMs: counter.optional(),
  leader: brickNumber.optional(),
  /** Who requested the command and from where, for the event log. Absent if END itself did. */
  by: z.string().max(byCharactersMax).optional(),
  command,
});
export type Envelope = Omit<z.infer<typeof envelope>, "version">;

type EnvelopeDecode =
  | { ok: true; envelope: Envelope }
  /** Written by a newer END: this brick must be upgraded before it can go on. */
  | { ok: false; fault: { code: "newer_version"; message: string } }
  /**
   * No brick can apply the entry. `wallMs` is when it was proposed, or 0 if that is unreadable.
   * `values` describes the invalid values without the command's internal name, for operators.
   */
  | { ok: false; fault: { code: "malformed"; message: string; wallMs: number; values?: string } };

/** Leaves out what a spread has carried into the command, which would pass for a newer field. */
export function encodeEnvelope(value: Envelope): Buffer {
  const known = command.safeParse(value.command).data ?? value.command;
  return Buffer.from(JSON.stringify({ version: envelopeVersion, ...value, command: known }));
}

export function decodeEnvelope(bytes: Buffer): EnvelopeDecode {
  if (bytes.length > commandBytesMax) {
    return malformed(`a command of ${bytes.length} bytes; at most ${commandBytesMax}`);
  }
  let json: unknown;
  try {
    json = JSON.parse(bytes.toString("utf8"));
  } catch (error) {
    return malformed(`a command that is no JSON: ${String(error)}`);
  }
  if (!isObject(json) || typeof json.version !== "number") {
    return malformed("a command without a version number");
  }
  const version = json.version;
  if (version > envelopeVersion) {
    return newer(`command version ${version}; this brick knows up to ${envelopeVersion}`);
  }
  const kind = isObject(json.command) ? json.command.type : undefined;
  const newType = typesIn(json.command).find((type) => !Object.hasOwn(commandTable, type));
  if (newType !== undefined) {
    return newer(`command "${newType}" is not known to this brick; upgrade it`);
  }
  const checked = envelope.safeParse(json);
  if (!checked.success) {
    const wallMs = counter.safeParse(json.wallMs).data ?? 0;
    const what = typeof kind === "string" ? kind : "a command";
    const values = wrongValuesText(checked.error, json, hiddenFields);
    return {
      ok: false,
      fault: { code: "malformed", message: `${what}: ${values}`, wallMs, values },
    };
  }
  const unknown = droppedField(json.command, checked.data.command);
  if (unknown !== null) {
    return newer(`field "${unknown}" of command "${kind}" is not known to this brick; upgrade it`);
  }
  const { version: _version, ...rest } = checked.data;
  return { ok: true, envelope: rest };
}

/** The type of a command that is not validated yet, and those of its steps if it is a batch. */
function typesIn(given: unknown): string[] {
  const steps = isObject(given) && given.type === "batch" ? given.steps : [];
  return [given, ...(Array.isArray(steps) ? steps : [])].flatMap((one) =>
    isObject(one) && typeof one.type === "string" ? one.type : [],
  );
}

/** The name of a field, at any depth, that parsing has dropped from `given`; or null. */
function droppedField(given: unknown, parsed: unknown): string | null {
  if (typeof given !== "object" || typeof parsed !== "object" || !given || !parsed) return null;
  for (const [name, value] of Object.entries(given)) {
    const found = Object.hasOwn(parsed, name)
      ? droppedField(value, Reflect.get(parsed, name))
      : name;
    if (found !== null) return found;
  }
  return null;
}

/** Error messages never show the values of these fields, which are secrets or their hashes. */
const hiddenFields: ReadonlySet<unknown> = new Set([
  "hash",
  "tokenHash",
  "sealed",
  "sealedKey",
  "previous",
  "fingerprint",
]);

function malformed(message: string, wallMs = 0): EnvelopeDecode {
  return { ok: false, fault: { code: "malformed", message, wallMs } };
}

function newer(message: string): EnvelopeDecode {
  return { ok: false, fault: { code: "newer_version", message } };
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
