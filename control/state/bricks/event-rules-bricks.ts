import { type BrickPair, brokenLinks } from "../../../brick/cluster/broken-links.ts";
import {
  type BrickRecord,
  type ClusterState,
  isReachable,
} from "../../../brick/cluster/cluster-state.ts";
import { hasBadLinks } from "../../../brick/cluster/placement/bypass.ts";
import { isSameMachine } from "../../../brick/cluster/placement/machines.ts";
import { durationText } from "../../../brick/metrics/duration-text.ts";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import type { Command } from "../commands.ts";
import { counted } from "../counted-text.ts";
import type { EventKind } from "../event-kinds.ts";
import type { EventDraft, Severity } from "../events.ts";
import { noHealth, spaceThresholds } from "./brick-commands.ts";

/** Events about bricks. */
export function brickEvents(
  before: ClusterState,
  after: ClusterState,
  command: Command,
): EventDraft[] {
  if (command.type === "noteClone") {
    const { number, address } = command;
    const text = `a copy of brick ${number} was started at ${address} while the brick itself runs, and was refused`;
    return [onBrick(number, "clone_refused", text, "warning")];
  }
  if (before.bricks === after.bricks) return [];
  const events: EventDraft[] = [];
  if (command.type === "initCluster") {
    const text = `cluster ${after.clusterId} was created with brick 1`;
    events.push({ severity: "info", kind: "cluster_begun", subject: "cluster", text });
  }
  for (const brick of Object.values(after.bricks)) {
    const old = before.bricks[brick.number];
    if (old === brick) continue;
    if (old === undefined) events.push(joined(brick));
    else
      events.push(
        ...presenceEvents(old, brick, after),
        ...changeEvents(old, brick),
        ...spaceEvents(old, brick),
        ...(hasBadLinks(old) || hasBadLinks(brick) ? networkEvents : diskEvents)(old, brick),
      );
  }
  events.push(...linkEvents(before, after));
  if (command.type === "dataMoved") events.push(dataMoved(after.bricks[command.number]!));
  if (
    command.type === "announceBrick" &&
    command.cut &&
    isOrdinaryStart(before, after, command.number)
  ) {
    const text = `brick ${command.number} lost the end of its log: its map replicas count as damaged until they have caught up`;
    events.push(onBrick(command.number, "log_damaged", text, "warning"));
  }
  if (wereAllOff(before, after, command)) {
    // Only info, not a warning: END cannot tell a power loss from a deliberate shutdown.
    const text = "all bricks were off at once: the cluster has restarted";
    events.push({ severity: "info", kind: "cold_start", subject: "cluster", text });
  }
  return events;
}

function linkEvents(before: ClusterState, after: ClusterState): EventDraft[] {
  const [were, are] = [brokenLinks(before), brokenLinks(after)];
  const onlyIn = (some: BrickPair[], others: BrickPair[]) =>
    some.filter(([a, b]) => !others.some((other) => other[0] === a && other[1] === b));
  const broken = onlyIn(are, were).map(([a, b]): EventDraft => {
    const text = `bricks ${a} and ${b} cannot reach each other`;
    return { severity: "warning", kind: "link_broken", subject: "network", text };
  });
  // A link also leaves the broken list when one of its bricks goes down. That is no recovery.
  const restored = onlyIn(were, are)
    .filter((pair) => pair.every((number) => isReachable(after.bricks[number])))
    .map(([a, b]): EventDraft => {
      const text = `bricks ${a} and ${b} reach each other again`;
      return { severity: "info", kind: "link_restored", subject: "network", text };
    });
  return [...broken, ...restored];
}

function joined({ number, peerAddress, capacityBytes }: BrickRecord): EventDraft {
  const text = `brick ${number} joined from ${peerAddress}, with ${sizeText(capacityBytes)}`;
  return onBrick(number, "brick_joined", text);
}

/** Reports a brick that has started on another machine, in another rack or at another address. */
function changeEvents(old: BrickRecord, brick: BrickRecord): EventDraft[] {
  const { number, machine, domain, peerAddress } = brick;
  const hasMoved = old.machine && machine && !isSameMachine(old.machine, machine);
  const rack = (name: string) => (name === "" ? "no named domain" : `domain ${name}`);
  const changes = [
    hasMoved && `has come from machine ${old.machine.name}`,
    domain !== old.domain && `is in ${rack(domain)}, and was in ${rack(old.domain)}`,
    hasMoved && domain !== "" && domain === old.domain && `stays in ${rack(domain)}`,
    peerAddress !== old.peerAddress && `listens at ${peerAddress}`,
  ].filter(Boolean);
  if (changes.length === 0 || old.status === "joining") return [];
  return [onBrick(number, "brick_moved", `brick ${number} ${changes.join("; it ")}`)];
}

function dataMoved({ number, status }: BrickRecord): EventDraft {
  if (status === "draining") {
    return onBrick(number, "brick_drained", `brick ${number} is drained: it can be removed`);
  }
  const text = `all copies that brick ${number} had are on other bricks again`;
  return onBrick(number, "copies_restored", text);
}

function presenceEvents(old: BrickRecord, brick: BrickRecord, after: ClusterState): EventDraft[] {
  const { number, status } = brick;
  const events: EventDraft[] = [];
  if (status !== old.status) {
    if (status === "failed") {
      const downtime = downtimeText(old, after);
      const isDone = old.rebuildSinceMs !== undefined && !brick.moving;
      const text = `brick ${number} counts as lost${downtime}: its copies ${isDone ? "have been" : "are being"} rebuilt on other bricks`;
      events.push(onBrick(number, "brick_failed", text, "critical"));
    } else if (status === "draining") {
      events.push(onBrick(number, "brick_draining", `brick ${number} is being drained`));
    } else if (status === "removed") {
      events.push(onBrick(number, "brick_removed", `brick ${number} was removed`));
    } else if (old.status === "draining") {
      events.push(onBrick(number, "drain_ended", `brick ${number} is no longer being drained`));
    }
  }
  if (isReachable(old) && !isReachable(brick) && status !== "removed") {
    events.push(wentDown(brick));
  } else if (!isReachable(old) && isReachable(brick)) {
    const first = old.status === "joining";
    const text = first
      ? `brick ${number} is up`
      : `brick ${number} is back${downtimeText(old, after)}`;
    events.push(onBrick(number, first ? "brick_up" : "brick_returned", text));
  } else if (isReachable(brick) && old.boot !== brick.boot) {
    const text = `brick ${number} has restarted (boot ${brick.boot})`;
    events.push(onBrick(number, "brick_restarted", text));
  }
  if (brick.hasFailedDisk && !old.hasFailedDisk) {
    events.push(onBrick(number, "disk_failed", failedDiskText(brick), "critical"));
  }
  if (brick.rebuildSinceMs !== undefined && old.rebuildSinceMs === undefined && brick.moving) {
    const why = brick.hasFailedDisk ? ", as its disk has failed" : downtimeText(old, after);
    const text = `the copies of brick ${number} are being rebuilt on other bricks${why}`;
    events.push(onBrick(number, "rebuild_begun", text, "warning"));
  }
  if (old.rolledBack?.boot !== brick.rolledBack?.boot) {
    const text = `brick ${number} was started from an older copy of its folder: what it lacks is copied from the other bricks`;
    events.push(onBrick(number, "brick_rolled_back", text, "critical"));
  } else if (old.rolledBack?.isRefilled !== brick.rolledBack?.isRefilled) {
    const text = `brick ${number} has caught up with the other bricks after starting from an older copy`;
    events.push(onBrick(number, "brick_refilled", text));
  }
  if (old.spare && !brick.spare) {
    events.push(
      onBrick(number, "spare_used", `brick ${number} is no longer a spare: it stores data`),
    );
  }
  if (old.rebalancing && !brick.rebalancing && brick.status === "up") {
    events.push(onBrick(number, "brick_rebalanced", `brick ${number} has finished rebalancing`));
  }
  if (old.voter !== brick.voter) {
    const text = `brick ${number} is ${brick.voter ? "now" : "no longer"} a voter of the control plane`;
    events.push(onBrick(number, "voter_changed", text));
  }
  return events;
}

function wentDown(brick: BrickRecord): EventDraft {
  const { number, isStopping, impairment } = brick;
  if (isStopping) return onBrick(number, "brick_down", `brick ${number} was stopped`);
  if (brick.isUnmounted) return onBrick(number, "brick_down", failedDiskText(brick), "warning");
  const silence = hasBadLinks(brick)
    ? "its network loses packets"
    : "it does not respond, and its lease has expired";
  const why = impairment === "hung" ? "its disk hangs" : silence;
  return onBrick(number, "brick_down", `brick ${number} is down: ${why}`, "warning");
}

export function failedDiskText({ number, isUnmounted }: BrickRecord): string {
  const cause = isUnmounted ? "was unmounted" : "has failed";
  return `brick ${number} has stopped, because its disk ${cause}`;
}

export function sickDiskText({ number, impairment }: BrickRecord): string {
  const symptom = impairment === "hung" ? "hangs" : "is far slower than its peers";
  return `the disk of brick ${number} ${symptom}`;
}

export const linkFaultTexts = {
  mtu: "loses large packets, as it does if its MTU is too small",
  lossy: "loses many packets",
};

export function badLinksText({ number, impairment }: BrickRecord): string {
  return `the network of brick ${number} ${linkFaultTexts[impairment === "mtu" ? "mtu" : "lossy"]}`;
}

function networkEvents(old: BrickRecord, brick: BrickRecord): EventDraft[] {
  const { number } = brick;
  if (hasBadLinks(old) === hasBadLinks(brick)) return [];
  if (hasBadLinks(brick))
    return [onBrick(number, "network_faulty", badLinksText(brick), "warning")];
  return [onBrick(number, "network_recovered", `the network of brick ${number} works again`)];
}

function diskEvents(old: BrickRecord, brick: BrickRecord): EventDraft[] {
  const { number, impairment, isBypassed } = brick;
  // A restart clears the impairment, but says nothing about the disk.
  if (impairment === old.impairment || brick.boot !== old.boot) return [];
  if (impairment === "hung" || impairment === "slow") {
    const text = `${sickDiskText(brick)}: writes ${isBypassed ? "bypass it" : "need its copy, and wait"}`;
    return [onBrick(number, `disk_${impairment}`, text, "warning")];
  }
  if (impairment === "disconnected" || old.impairment === "disconnected") return [];
  return [onBrick(number, "disk_recovered", `the disk of brick ${number} is well again`)];
}

function spaceEvents(old: BrickRecord, brick: BrickRecord): EventDraft[] {
  const { number } = brick;
  const events: EventDraft[] = [];
  for (const percent of spaceThresholds) {
    const was = (old.warnedPercent ?? 0) >= percent;
    const is = (brick.warnedPercent ?? 0) >= percent;
    if (was === is) continue;
    const text = `brick ${number} is ${is ? `${percent} % full` : `less than ${percent} % full again`}`;
    events.push(onBrick(number, "space_threshold", text, is ? "warning" : "info"));
  }
  if (old.full !== brick.full) {
    const text = brick.full
      ? `brick ${number} is full: it takes no new data`
      : `brick ${number} has free space again`;
    const kind = brick.full ? "brick_full" : "brick_has_space";
    events.push(onBrick(number, kind, text, brick.full ? "critical" : "info"));
  }
  return [...events, ...healthEvents(old, brick)];
}

function healthEvents(old: BrickRecord, brick: BrickRecord): EventDraft[] {
  const { number } = brick;
  const was = old.boot === brick.boot ? old.health : noHealth;
  const is = brick.health;
  const events: EventDraft[] = [];
  const found = is.corruptChunks - was.corruptChunks;
  if (found > 0) {
    const text = `brick ${number} found ${counted(found, "damaged chunk")}: they are read from other bricks`;
    events.push(onBrick(number, "damage_found", text, "critical"));
  }
  if (is.isStarved && !was.isStarved) {
    const text = `brick ${number} gets too little processor time`;
    events.push(onBrick(number, "brick_starved", text, "warning"));
  } else if (was.isStarved && !is.isStarved) {
    events.push(
      onBrick(number, "brick_recovered", `brick ${number} gets enough processor time again`),
    );
  }
  const lacked = was.keysLacking;
  const lacking = is.keysLacking;
  if (lacking > lacked) {
    const text = `brick ${number} lacks the keys of ${counted(lacking, "encrypted volume")}: it requests them from the other bricks, which serve in its place`;
    events.push(onBrick(number, "key_missing", text, "warning"));
  } else if (lacked > 0 && lacking === 0 && old.boot === brick.boot) {
    const text = `brick ${number} has the keys of all encrypted volumes again`;
    events.push(onBrick(number, "key_found", text));
  }
  const shards = counted(is.repairPending, "map shard");
  if (was.repairPending === 0 && is.repairPending > 0) {
    const text = `brick ${number} is scanning ${shards} for missing copies`;
    events.push(onBrick(number, "repair_begun", text));
  } else if (was.repairPending > 0 && is.repairPending === 0 && old.boot === brick.boot) {
    const text = `brick ${number} has every copy in place again in the map shards that it leads`;
    events.push(onBrick(number, "repair_done", text));
  } else if (was.repairPending > 0 && is.repairPending < was.repairPending) {
    const text = `brick ${number} is rebuilding copies: ${shards} left`;
    events.push(onBrick(number, "repair_progress", text));
  }
  return events;
}

function downtimeText({ downSinceMs }: BrickRecord, { clusterTimeMs }: ClusterState): string {
  return downSinceMs === 0
    ? ""
    : `, ${durationText(clusterTimeMs - downSinceMs)} after it went down`;
}

function isOrdinaryStart(before: ClusterState, after: ClusterState, number: number): boolean {
  const isRolledBack = before.bricks[number]?.rolledBack !== after.bricks[number]?.rolledBack;
  return isNewBoot(before, after, number) && !isRolledBack;
}

function isNewBoot(before: ClusterState, after: ClusterState, number: number): boolean {
  return before.bricks[number]?.boot !== after.bricks[number]?.boot;
}

/**
 * Whether this command establishes that all bricks were off at once, as opposed to one that shows
 * that a brick kept running. Both clear `isPowerInDoubt`; see `afterPowerLoss` in unit-commands.ts.
 */
function wereAllOff(before: ClusterState, after: ClusterState, command: Command): boolean {
  if (command.type === "ruleOutPowerLoss" || isInDoubt(Object.values(after.bricks))) return false;
  if (command.type !== "announceBrick") return isInDoubt(Object.values(before.bricks));
  const { number, hasSurvivor } = command;
  const others = Object.values(before.bricks).filter((brick) => brick.number !== number);
  if (isInDoubt(others)) return true;
  if (isNewBoot(before, after, number)) return !hasSurvivor;
  return before.bricks[number]!.isPowerInDoubt;
}

function isInDoubt(bricks: readonly BrickRecord[]): boolean {
  return bricks.some((brick) => brick.isPowerInDoubt);
}

function onBrick(
  number: number,
  kind: EventKind,
  text: string,
  severity: Severity = "info",
): EventDraft {
  return { severity, kind, subject: `brick ${number}`, text };
}
