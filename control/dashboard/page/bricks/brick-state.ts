import type { Brick, Volume } from "../../../api/resources/cluster-resources.ts";
import type { IconName } from "../parts/icon.ts";
import type { Tone } from "../parts/notice.ts";
import { hasProblem, seriousProblems } from "../parts/problems.ts";
import { wall } from "../parts/wall.ts";
import { partText, percent, sizeText } from "../text/size.ts";
import { capital } from "../text/words.ts";

/** A brick's state as a label with an icon. */
export interface BrickState {
  readonly word: string;
  readonly tone: Tone;
  readonly picture: IconName;
  readonly isUsual: boolean;
}

const conditionWords = {
  disk_hung: "Hung disk",
  disk_slow: "Slow disk",
  network_faulty: "Faulty network",
  stopping: "Stopping",
  stopped: "Stopped",
};

export function stateOf(brick: Brick): BrickState {
  const unusual = (word: string, tone: Tone, picture: IconName) => ({
    word,
    tone,
    picture,
    isUsual: false,
  });
  if (brick.status === "failed") return unusual("Lost", "critical", "warning");
  if (brick.status === "removed") return unusual("Removed", "plain", "away");
  if (brick.condition) return unusual(conditionWords[brick.condition], "warning", "warning");
  if (!brick.reachable || brick.status === "down") return unusual("Down", "warning", "warning");
  if (hasProblem(brick, "brick_silent")) return unusual("No answer", "warning", "warning");
  if (hasProblem(brick, "no_leader")) return unusual("No quorum", "critical", "warning");
  if (brick.status === "joining") return unusual("Joining", "plain", "fill");
  if (brick.status === "draining") {
    // The drain job ends when the brick's last data has moved.
    return unusual(brick.job === undefined ? "Drained" : "Draining", "plain", "empty");
  }
  if (brick.full) return unusual("Full", "warning", "warning");
  const [worst] = seriousProblems(brick);
  if (worst) return unusual(capital(worst.severity), worst.severity, "warning");
  if (brick.witness) return { word: "Witness", tone: "good", picture: "check", isUsual: true };
  if (brick.spare) return unusual("Spare", "plain", "away");
  if (brick.rebalancing) return unusual("Rebalancing", "plain", "fill");
  return { word: "Up", tone: "good", picture: "check", isUsual: true };
}

export function brickWall(brick: Brick) {
  return wall({
    used: percent(brick.usedBytes, brick.capacityBytes) / 100,
    isMoving: brick.status === "draining",
    isAway: !brick.reachable,
  });
}

/** Shows only the capacity of an unreachable brick, because its usage is unknown. */
export function brickSpaceText({ reachable, usedBytes, capacityBytes }: Brick): string {
  return reachable ? partText(usedBytes, capacityBytes) : sizeText(capacityBytes);
}

export function servedNames({ number }: Brick, volumes: readonly Volume[]): string[] {
  return volumes.filter(({ servedBy }) => servedBy === number).map(({ name }) => name);
}
