import type { Volume } from "../../../api/resources/cluster-resources.ts";
import { hasProblem } from "../parts/problems.ts";
import { counted } from "../text/words.ts";

/**
 * Says which brick failures a volume with this many copies tolerates. `failuresMax` is how many
 * bricks may be down before the cluster loses its quorum.
 */
export function protectionOf(copies: number, failuresMax: number): string {
  // `copies` can be 0 after a brick was lost, so clamp the number of tolerated losses.
  const lost = Math.max(0, copies - 1);
  const served = Math.min(lost, failuresMax);
  const fail = served === 1 ? "fails" : "fail";
  const text = served === 0 ? "no brick fails" : `any ${counted(served, "brick")} ${fail}`;
  return lost > served ? `${text}; its data survives the loss of ${lost}` : text;
}

/** Problems that leave all copies in place, although one more failure may stop the volume. */
const thinCodes = ["quorum_thin", "shards_degraded"];

/** The same for a volume as it is now. It promises nothing while copies or votes are short. */
export function protectionNow(volume: Volume, failuresMax: number): string {
  const { condition, copiesMade } = volume;
  if (condition === "data_lost" || condition === "unavailable" || hasProblem(volume, "no_leader")) {
    return "its problems are solved first";
  }
  const isThin =
    condition === "under_replicated" || thinCodes.some((code) => hasProblem(volume, code));
  return isThin ? "no running brick fails" : protectionOf(copiesMade, failuresMax);
}
