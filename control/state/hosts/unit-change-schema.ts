import { z } from "zod";
import { sanitizeWhole } from "../../../brick/logical-unit/sanitize.ts";
import type { UnitChange } from "../../../brick/logical-unit/unit-changes.ts";
import { registrationsMax, reservationType } from "../../../brick/logical-unit/unit-record.ts";

const reservationKey = z.string().regex(/^[0-9a-f]{16}$/, "16 lower-case hex digits");
/** An initiator port name: an iSCSI name of up to 223 bytes, ",i,0x" and 12 hex digits. */
const initiatorPort = z.string().min(1).max(240);
const nexus = z.object({
  initiatorPort,
  targetPort: z.number().int().min(1).max(65_535),
});
const nexusOnly = ["reserve6", "release6", "nexusLost", "reset", "clearTaskSet"] as const;

const untypedActions = ["register", "registerAndIgnore", "clear", "registerAndMove"] as const;
const typedActions = ["reserve", "release", "preempt", "preemptAndAbort"] as const;

const reserveOut = z
  .object({
    type: z.literal("reserveOut"),
    nexus,
    action: z.enum([...untypedActions, ...typedActions]),
    reservation: z.literal(Object.values(reservationType)).nullable(),
    key: reservationKey,
    actionKey: reservationKey,
    aptpl: z.boolean(),
    allTargetPorts: z.boolean(),
    initiatorPorts: z.array(initiatorPort).max(registrationsMax),
    move: z.object({ to: nexus, unregister: z.boolean() }).nullable(),
  })
  .refine(
    ({ action, reservation }) =>
      reservation !== null || !typedActions.some((typed) => typed === action),
    "this action needs the type of a reservation",
  )
  .refine(
    ({ action, move }) => move !== null || action !== "registerAndMove",
    "moving a reservation needs a nexus to move it to",
  );

/** The changes to a logical unit's SCSI state that a brick may request. */
export const unitChange: z.ZodType<UnitChange> = z.discriminatedUnion("type", [
  reserveOut,
  ...nexusOnly.map((type) => z.object({ type: z.literal(type), nexus })),
  z.object({
    type: z.literal("setMode"),
    nexus,
    mode: z.object({
      descriptorSense: z.boolean(),
      writeProtected: z.boolean(),
      taskAborted: z.boolean(),
    }),
  }),
  z.object({
    type: z.literal("sanitizeStart"),
    nexus,
    allowUnrestrictedExit: z.boolean(),
    method: z.enum(["block", "crypto"]),
  }),
  z.object({ type: z.literal("sanitizeExitFailure"), nexus }),
  z.object({
    type: z.literal("sanitizeProgress"),
    progress: z
      .number()
      .int()
      .min(0)
      .max(sanitizeWhole - 1),
  }),
  z.object({ type: z.literal("sanitizeEnd"), ok: z.boolean() }),
]);
