import { keptVolumes } from "../../brick/cluster/cluster-state.ts";
import { sizeText } from "../../brick/metrics/size-text.ts";
import { counted, listText } from "../state/counted-text.ts";
import { adoptionPrefix, demotionPrefix, lossPrefix } from "../state/values.ts";
import { domainWithSurplus } from "./bricks/domain-problems.ts";
import type { HealthInput } from "./health-input.ts";

/**
 * A trim frees nothing that a snapshot still holds, and hosts do not see deleted volumes at all. So
 * when space is short, status names what holds it besides the volumes' present data.
 */

export interface SpaceHolders {
  /** Text to append to a message, each clause starting with ";". Empty if nothing holds space. */
  readonly what: string;
  /** How the operator can free space. */
  readonly advice: string;
}

/** The most volumes that one message lists by name. */
const namedMax = 3;
/** The snapshots that keep what a mirror has overwritten. */
const lastCopyPrefixes = [lossPrefix, demotionPrefix, adoptionPrefix];

/** Describes what holds space. `mapped` has the written bytes per branch (volume history line). */
export function spaceHolders(
  facts: HealthInput,
  mapped: ReadonlyMap<number, number>,
): SpaceHolders {
  const parts = [
    unevenDomains(facts),
    ...drains(facts),
    ...spares(facts),
    heldByDeleted(facts, mapped),
    heldBySnapshots(facts, mapped),
    heldByJournals(facts),
  ].flatMap((part) => part ?? []);
  const usual = "add a brick, or delete or trim data that you do not need";
  return {
    what: parts.map(({ what }) => `; ${what}`).join(""),
    advice: [usual, ...parts.map(({ advice }) => advice)].join("; "),
  };
}

function unevenDomains({ state }: HealthInput): SpaceHolders | null {
  const name = domainWithSurplus(state);
  if (name === null) return null;
  return {
    what: `${name} has most of the free space, but must not get all copies`,
    advice: `put new bricks outside ${name}`,
  };
}

function spares({ state }: HealthInput): SpaceHolders[] {
  return Object.values(state.bricks)
    .filter(({ status, spare, witness }) => status === "up" && spare && !witness)
    .map(({ number }) => ({
      what: `brick ${number} is a spare, so its space is not used`,
      advice: `\`endisk brick use ${number}\` puts brick ${number} into use`,
    }));
}

function drains({ state }: HealthInput): SpaceHolders[] {
  return Object.values(state.bricks)
    .filter(({ status, spare }) => status === "draining" && !spare)
    .map(({ number }) => ({
      what: `brick ${number} is being drained, so its space is not used`,
      advice: `\`endisk brick drain ${number} --cancel\` puts brick ${number} back into use`,
    }));
}

function heldByDeleted(
  { state }: HealthInput,
  mapped: ReadonlyMap<number, number>,
): SpaceHolders | null {
  const sizes = Object.values(state.deleted).map(({ branch }) => mapped.get(branch) ?? 0);
  const bytes = sizes.reduce((sum, size) => sum + size, 0);
  if (bytes === 0) return null;
  return {
    what: `${counted(sizes.length, "deleted volume")} can still be restored, with ${sizeText(bytes)}`,
    advice:
      "`endisk volume list --deleted` shows deleted volumes, and `endisk volume destroy UUID` frees their space",
  };
}

/** Lists the volumes whose snapshots hold the most space, and the oldest snapshots of each. */
function heldBySnapshots(
  { state, stats }: HealthInput,
  mapped: ReadonlyMap<number, number>,
): SpaceHolders | null {
  const pastBytes = new Map<number, number>();
  const reported = [...stats.values()].flatMap(({ past }) => past.branches);
  for (const { branch, bytes, recoveryPointBytes } of reported) {
    pastBytes.set(branch, (pastBytes.get(branch) ?? 0) + Math.max(0, bytes - recoveryPointBytes));
  }
  const points = state.snapshots.flatMap(({ name, volumes }) =>
    Object.entries(volumes).map(([uuid, { branch }]) => ({ name, uuid, branch })),
  );
  const byVolume = Map.groupBy(points, ({ uuid }) => uuid);
  const held = keptVolumes(state).flatMap(({ name, uuid, origins }) => {
    const own = byVolume.get(uuid) ?? [];
    const branches = [...new Set(own.map(({ branch }) => branch))];
    const bytes = branches.reduce((sum, branch) => sum + (pastBytes.get(branch) ?? 0), 0);
    // After a rollback the volume shares data with its snapshots, so `bytes` is an overestimate.
    const isExact = !origins.some(({ branch }) => branches.includes(branch));
    const snapshots = own.map((point) => point.name);
    const isEmpty = bytes === 0 && origins.length === 0 && !branches.some((at) => mapped.get(at));
    return own.length === 0 || isEmpty ? [] : [{ name, snapshots, bytes, isExact }];
  });
  if (held.length === 0) return null;
  const most = held.sort((a, b) => b.bytes - a.bytes).slice(0, namedMax);
  const texts = most.map(({ name, snapshots, bytes, isExact }) => {
    const size =
      bytes === 0 || !isExact ? "" : `: ${sizeText(bytes)} that the volume no longer has`;
    return `${name} (${listText(snapshots)}${size})`;
  });
  const lastCopies = state.snapshots
    .map(({ name }) => name)
    .filter((name) => lastCopyPrefixes.some((prefix) => name.startsWith(prefix)));
  const usual =
    "a trim frees nothing that a snapshot holds: `endisk space` shows what they hold, and `endisk snapshot delete --to NAME --dry-run` what the oldest ones free";
  const caution = `${listText(lastCopies)} may have the only copy of data that a mirror has overwritten`;
  return {
    what: `snapshots hold data of ${texts.join(", ")}`,
    advice: lastCopies.length === 0 ? usual : `${usual}; ${caution}`,
  };
}

function heldByJournals({ state, stats }: HealthInput): SpaceHolders | null {
  const reported = [...stats.values()].flatMap(({ past }) => past.branches);
  const byBranch = Map.groupBy(reported, ({ branch }) => branch);
  const held = Object.values(state.volumes).flatMap(({ name, uuid }) => {
    const branches = new Set(state.journals[uuid]?.lines.map(({ branch }) => branch));
    const parts = [...branches].flatMap((branch) => byBranch.get(branch) ?? []);
    const bytes = parts.reduce((sum, part) => sum + part.recoveryPointBytes, 0);
    return bytes === 0 ? [] : { name, bytes };
  });
  const most = held.sort((a, b) => b.bytes - a.bytes).slice(0, namedMax);
  if (most.length === 0) return null;
  const texts = most.map(({ name, bytes }) => `${name} (${sizeText(bytes)})`);
  const { name } = most[0]!;
  return {
    what: `recovery points hold data of ${texts.join(", ")}`,
    advice: `if ${name} was overwritten by mistake, first run \`endisk volume rollback ${name} --at TIME\`; \`endisk volume journal ${name} --window TIME --now\` frees its older recovery points, but never those of the last hour, and \`endisk volume journal ${name} --off --now\` frees all`,
  };
}
