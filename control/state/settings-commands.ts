import { isDeepStrictEqual } from "node:util";
import { z } from "zod";
import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import { type Applied, done, refuse } from "./command-result.ts";
import { type CommandIn, plainCommand } from "./command-row.ts";

const percentRule = "must be from 1 to 100 percent";
export const backgroundPercent = z.number().int().min(1, percentRule).max(100, percentRule);

/** A shorter time would make END copy a brick's data because its machine reboots. */
const lostAfterSecondsMin = 10 * 60;
const lostAfterRule = "must be from 10 minutes to 30 days";
export const lostAfterSeconds = z
  .number()
  .int()
  .min(lostAfterSecondsMin, lostAfterRule)
  .max(30 * 24 * 3600, lostAfterRule);

export const settingsCommands = {
  /** Changes the settings that it names. A null, from feature level 2, restores the default. */
  setSettings: plainCommand(setSettings, {
    backgroundPercent: backgroundPercent.optional(),
    lostAfterSeconds: lostAfterSeconds.nullish(),
    balanceVolumes: z.boolean().optional(),
  }),
};

function setSettings(
  state: ClusterState,
  { backgroundPercent, lostAfterSeconds, balanceVolumes }: CommandIn<typeof settingsCommands>,
): Applied {
  const { lostAfterMs: _, ...others } = state.settings ?? {};
  const settings = {
    ...(lostAfterSeconds === null ? others : state.settings),
    ...(backgroundPercent !== undefined && { backgroundPercent }),
    ...(lostAfterSeconds && { lostAfterMs: 1000 * lostAfterSeconds }),
    ...(balanceVolumes !== undefined && { balanceVolumes }),
  };
  if (!isDeepStrictEqual(settings, state.settings ?? {})) return done({ ...state, settings });
  return refuse(state, "no_change", "the cluster has these settings already");
}
