import { z } from "zod";
import { mirrorSettings } from "../../state/mirrors/mirror-schema.ts";
import {
  about,
  brickNumber,
  bytes,
  count,
  problems,
  progressFields,
  rate,
  time,
} from "./fields.ts";

export const mirrorModeNames = mirrorSettings.shape.mode.options;

export const mirrorRole = about(
  z.enum(["primary", "secondary", "fenced"]),
  "hosts can use only the primary; fenced: a primary that serves no hosts",
);

/** A mirror's settings. Those that mean nothing in its mode are absent. */
export const mirrorOptions = z.object({
  mode: z.enum(mirrorModeNames, `is none of ${mirrorModeNames.join(", ")}`),
  everySeconds: about(z.int().optional(), "async: from the start of one resync to the next"),
  timeoutSeconds: about(
    z.int().optional(),
    "synchronous modes: how long an answer waits before the mirror becomes unprotected",
  ),
  strict: about(z.boolean().optional(), "synchronous modes: no timeout; hosts get BUSY instead"),
  rpoSeconds: about(z.int().optional(), "a longer lag is a problem; 0 chooses one by the mode"),
  bytesPerSecondMax: about(bytes.optional(), "the rate on the line; 0, no limit, only without FEC"),
  fec: about(
    z.object({ dataPackets: z.int(), repairPackets: z.int() }).optional(),
    "modes with FEC: how many repair packets each group of data packets gets",
  ),
});
export type MirrorOptions = z.infer<typeof mirrorOptions>;

export const mirror = z
  .object({
    id: about(z.string(), "the same at both sites"),
    name: z.string(),
    site: about(z.string(), "the other site"),
    role: mirrorRole,
    term: about(count, "raised by each failover"),
    state: about(
      z.enum([
        ...(["failing over", "handing over", "demoting", "deleting", "split brain"] as const),
        ...(["fenced", "no primary", "failing", "first copy", "unprotected", "behind"] as const),
        ...(["resyncing", "damaged", "ok"] as const),
      ]),
      "the first of these that applies",
    ),
    pending: about(z.boolean(), "a failover, demotion or deletion is not complete yet"),
    settings: mirrorOptions,
    volumes: z.array(
      z.object({
        name: z.string(),
        remoteSync: about(z.boolean(), "its writes wait as in remote-sync"),
        copied: about(z.boolean(), "its first copy is complete"),
        nameThere: about(z.string().optional(), "its name at the other site, if that differs"),
        projectThere: about(
          z.string().optional(),
          "at a secondary: its project at the primary, if that differs; empty for none",
        ),
        lostBytes: about(bytes.optional(), "what no brick of this site has any more"),
      }),
    ),
    servedBy: about(brickNumber.optional(), "absent while no brick serves it"),
    connected: about(z.boolean(), "an async mirror is not connected while writes await a resync"),
    protected: about(
      z.boolean().optional(),
      "at the primary of a synchronous mirror: the guarantee of its mode holds",
    ),
    refilling: about(
      z.boolean().optional(),
      "the secondary has lost a volume or much data, and gets them anew",
    ),
    lagSeconds: about(
      rate.optional(),
      "the age of the oldest write that a failover would lose; absent before the first copy",
    ),
    syncedAt: about(
      time.optional(),
      "the secondary has all writes answered before this time; the present while protected",
    ),
    atRisk: about(z.string(), "what a forced failover would lose, in words"),
    resync: about(z.object(progressFields).optional(), "the progress of a running resync"),
    link: about(
      z
        .object({
          bytesPerSecond: rate,
          queuedBytes: about(bytes, "not yet acknowledged by the secondary"),
          lossShare: about(rate, "the share of UDP packets that were lost lately, from 0 to 1"),
          blocksUnrepaired: about(count, "FEC blocks that had to be sent again by TCP"),
        })
        .optional(),
      "absent while no brick reports on the mirror",
    ),
    fault: about(z.string().optional(), "why the last session between the sites failed"),
    problems,
  })
  .meta({ id: "Mirror" });
export type Mirror = z.infer<typeof mirror>;
