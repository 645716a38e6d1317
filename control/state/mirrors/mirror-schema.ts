import { z } from "zod";
import {
  type MirrorMode,
  type MirrorSettings,
  mirrorModes,
  type SessionId,
} from "../../../brick/cluster/records/mirrors.ts";
import { GiB, KiB } from "../../../brick/sizes.ts";
import { counter, id128 } from "../command-row.ts";
import { projectName, shortName, volumeName } from "../values.ts";

/** Schemas and limits for mirrors. What the other site sends passes the same checks. */

const second = 1000;
const day = 24 * 3_600 * second;

const whole = (least: number, most: number, rule: string) =>
  z.number().int().min(least, rule).max(most, rule);

export const mirrorName = shortName("mirror");

export const mirrorSettings = z.object({
  mode: z.enum(Object.keys(mirrorModes) as [MirrorMode]),
  everyMs: whole(5 * second, 7 * day, "must be from 5 seconds to 7 days"),
  // Commands expire after 20 s, and the mirror must have become unprotected by then.
  timeoutMs: whole(second, 15 * second, "must be from 1 to 15 seconds"),
  isStrict: z.boolean(),
  rpoMs: whole(0, 30 * day, "must be at most 30 days"),
  rateBytes: counter.refine(
    (rate) => rate === 0 || (rate >= 64 * KiB && rate <= 16 * GiB),
    "must be from 64KiB to 16GiB a second, or 0 for no limit",
  ),
  dataPackets: whole(1, 48, "must be from 1 to 48 data packets"),
  repairPackets: whole(1, 16, "must be from 1 to 16 repair packets"),
}) satisfies z.ZodType<MirrorSettings>;

export function byteRanges(countMax: number) {
  const range = z.tuple([counter, counter]).readonly();
  return z
    .array(range.refine(([first, end]) => first < end))
    .max(countMax)
    .readonly();
}

/** A volume of a mirror, as the primary describes it to the secondary. */
export const followedMember = z.object({
  id: id128,
  isRemoteSync: z.boolean(),
  nameThere: volumeName.optional(),
  projectThere: projectName.optional(),
  copiesThere: counter.optional(),
  dataFragmentsThere: counter.optional(),
  compressThere: z.boolean().optional(),
});

export const sessionId = z.tuple([counter, counter]).readonly() satisfies z.ZodType<SessionId>;
/** Far below the largest exact number, so that no lie about a term keeps a site from raising it. */
export const claimedTerm = z
  .number()
  .int()
  .min(1)
  .max(2 ** 48);

/** Returns why the settings do not go together, or null if they do. */
export function wrongSettings({ mode, rateBytes }: MirrorSettings): string | null {
  if (!mirrorModes[mode].hasFec || rateBytes > 0) return null;
  return `mode ${mode} needs the rate of the line; give it with --rate, as in --rate 20MiB`;
}
