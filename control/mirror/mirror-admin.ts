import { type ClusterState, volumeByUuid } from "../../brick/cluster/cluster-state.ts";
import { mayHaveUnlistedLoss, presentLosses } from "../../brick/cluster/losses.ts";
import {
  type MirrorRecord,
  type MirrorSettings,
  mirrorOf,
  uuidsOf,
} from "../../brick/cluster/records/mirrors.ts";
import { faultText } from "../../brick/mirror/mirror-session.ts";
import { pauseFor } from "../../brick/platform/pause.ts";
import type { CommandFault, CommandResult } from "../state/command-result.ts";
import type { Command } from "../state/commands.ts";
import { setFault } from "../state/mirrors/mirror-commands.ts";
import { type Answer, askSite, describe } from "./greeting.ts";
import type { MirrorDeps } from "./served-mirror.ts";

/** Submits a command in the name of the operator who asked for it. */
export type Submit = (command: Command) => Promise<CommandResult>;

export interface MirrorWanted {
  /** 32 hex digits. */
  readonly id: string;
  readonly name: string;
  /** The id of the other site. */
  readonly site: string;
  readonly settings: MirrorSettings;
  readonly volumes: readonly { readonly uuid: string; readonly isRemoteSync: boolean }[];
  /** Compare all data of both sites, not only what has changed. */
  readonly compareAll: boolean;
}

/** How long it may take until one brick serves all volumes of a mirror. */
const moveMsMax = 10_000;
/** Within this time the primary has tried another session, so a fault that has passed is gone. */
const retryMsMax = 10_000;
/** Long enough for a silent brick to be declared down, and for its hosts to log in again. */
const silenceMsMax = 25_000;
const forcedAskMsMax = 2000;
const askAgainMs = 500;

interface Obstacle {
  readonly why: string;
  /** It may pass within this time. */
  readonly waitMs?: number;
}

function useObstacle(use: Answer["use"], override = ", or use --disconnect"): Obstacle | null {
  if (use === undefined) return null;
  if (use.isCertain) return { why: `${use.text}; log out there first${override}` };
  return { why: `${use.text}; try again${override}`, waitMs: silenceMsMax };
}

/** The secondary marks as lost whatever the primary cannot read for a comparison. */
function comparisonObstacle(state: ClusterState, volumes: MirrorWanted["volumes"], name: string) {
  const hit = volumes
    .map(({ uuid }) => volumeByUuid(state, uuid)!)
    .find((it) => presentLosses(state, it).length > 0 || mayHaveUnlistedLoss(state, it));
  if (hit === undefined) return null;
  const has = presentLosses(state, hit).length > 0 ? "has" : "may have";
  return `volume ${hit.name} ${has} lost data, and a comparison would mark the other site's copy of them as lost too; run \`endisk mirror failover ${name}\` there, or restore, overwrite or trim them here`;
}

const refusal = (code: CommandFault["code"], message: string): CommandResult => ({
  ok: false,
  fault: { code, message },
});

/**
 * What operators do to mirrors, at any brick whose state is current. Each call asks the other site
 * first if that is needed, and then commits one command, so it happens wholly or not at all.
 */
export class MirrorAdmin {
  readonly #deps: MirrorDeps;

  constructor(deps: MirrorDeps) {
    this.#deps = deps;
  }

  /**
   * Creates the mirror, or changes the one with this id. New volumes need the other site, and move
   * to one brick, unless that is a dry run, which sets `mayMove` to false.
   */
  async set(
    { volumes, ...wanted }: MirrorWanted,
    submit: Submit,
    { mayMove = true } = {},
  ): Promise<CommandResult> {
    const deps = this.#deps;
    const before = deps.state().mirrors[wanted.id];
    const members = volumes.map((volume) => {
      const known = before?.members.find(({ uuid }) => uuid === volume.uuid);
      return { ...volume, id: known?.id ?? deps.random(16).toString("hex") };
    });
    const command = { type: "setMirror", ...wanted, members } as const;
    const action = `cannot ${before ? "change" : "create"} mirror ${wanted.name}`;
    const fault = setFault(deps.state(), command);
    if (fault !== null) return refusal(fault.code, `${action}: ${fault.message}`);
    const why = wanted.compareAll ? comparisonObstacle(deps.state(), volumes, wanted.name) : null;
    if (why !== null) return refusal("not_now", `${action}: ${why}`);
    const added = volumes.filter(({ uuid }) => mirrorOf(deps.state(), uuid) === undefined);
    if (added.length === 0) return submit(command);
    const branches = added.map(({ uuid }) => volumeByUuid(deps.state(), uuid)!.branch);
    const description = describe(deps.state(), command);
    const mapped = await deps.mappedBytes();
    const bytes = branches.reduce((sum, branch) => sum + (mapped.get(branch) ?? 0), 0);
    const check = { ask: "check", ...description, newBytes: Math.floor(bytes) } as const;
    const answer = await askSite(deps, wanted.site, check).catch(faultText);
    if (typeof answer === "string") return refusal("not_now", `${action}: ${answer}`);
    const deadlineMs = deps.clock.nowMs() + moveMsMax;
    const uuids = [...(before?.members ?? []), ...added].map(({ uuid }) => uuid);
    while (mayMove && !this.#moveTogether(uuids) && deps.clock.nowMs() < deadlineMs)
      await deps.volumes.changed(deadlineMs);
    return submit(command);
  }

  /** Sets the task. The serving brick carries it out, and then clears `MirrorRecord.task`. */
  async failOver(
    id: string,
    { force, disconnect }: { force: boolean; disconnect: boolean },
    submit: Submit,
  ): Promise<CommandResult> {
    const mirror = this.#deps.state().mirrors[id];
    const task = force ? "forcedFailover" : "failover";
    if (mirror !== undefined && mirror.role !== "primary" && mirror.task !== task) {
      const why = await this.#lasting(() =>
        force
          ? this.#forcedObstacle(mirror, disconnect)
          : this.#plannedObstacle(mirror, disconnect),
      );
      if (why !== null) return refusal("not_now", `cannot fail over mirror ${mirror.name}: ${why}`);
    }
    return submit({ type: "setMirrorTask", id, task, mayDisconnect: disconnect });
  }

  /** Makes this site a secondary. At a secondary, it cancels a planned failover. */
  async demote(id: string, disconnect: boolean, submit: Submit): Promise<CommandResult> {
    const mirror = this.#deps.state().mirrors[id];
    if (mirror?.role === "primary" && !disconnect) {
      const why = await this.#lasting(async () =>
        useObstacle(await this.#deps.useOf(uuidsOf(mirror))),
      );
      if (why !== null) return refusal("not_now", `cannot demote mirror ${mirror.name}: ${why}`);
    }
    return submit({ type: "setMirrorTask", id, task: "demote" });
  }

  /** After a cancelled failover: waits for the other site, and says whether it serves again. */
  async cancellationText({ id, name, site, term }: MirrorRecord): Promise<string> {
    const there = this.#siteName(site);
    const why = await this.#lasting(async () => {
      const other = await askSite(this.#deps, site, { ask: "role", id, term }).catch(faultText);
      const advice = `run \`endisk mirror failover ${name}\` at the site that should`;
      if (typeof other === "string") {
        return {
          why: `${other}. Unless ${there} had handed over already, it serves again within minutes; if no site does, ${advice}`,
        };
      }
      if (other.role === "primary") return null;
      return {
        why: `NO SITE SERVES the hosts: ${advice}`,
        waitMs: other.isFailingOver ? retryMsMax : 0,
      };
    });
    return `The failover is cancelled, ${why === null ? `and ${there} serves its hosts` : `but ${why}`}.`;
  }

  /** Lets the site's mirrors adopt these volumes, unless hosts use them. */
  async offer(
    site: string,
    uuids: string[],
    withdraw: boolean,
    submit: Submit,
  ): Promise<CommandResult> {
    const why = withdraw
      ? null
      : await this.#lasting(async () => useObstacle(await this.#deps.useOf(uuids), ""));
    if (why !== null) return refusal("not_now", `cannot make the offer: ${why}`);
    return submit({ type: "offerVolumes", site, uuids, withdraw });
  }

  /** Without force, the primary deletes the mirror at both sites. With it, only this site does. */
  delete(id: string, isForced: boolean, submit: Submit): Promise<CommandResult> {
    if (isForced) return submit({ type: "deleteMirror", id });
    return submit({ type: "setMirrorTask", id, task: "delete" });
  }

  /** Returns why something cannot be done, once the obstacle has had its time to pass, or null. */
  async #lasting(find: () => Promise<Obstacle | null>): Promise<string | null> {
    const { clock } = this.#deps;
    for (const begunMs = clock.nowMs(); ; await pauseFor(clock, askAgainMs)) {
      const { why = null, waitMs = 0 } = (await find()) ?? {};
      if (clock.nowMs() - begunMs >= waitMs) return why;
    }
  }

  async #plannedObstacle(mirror: MirrorRecord, disconnect: boolean): Promise<Obstacle | null> {
    const { id, site, term, role } = mirror;
    const other = await askSite(this.#deps, site, { ask: "obstacles", id, term }).catch(faultText);
    if (typeof other === "string") return { why: `${other}; if that site is lost, use --force` };
    if (other.role === null) return { why: "the other site has no such mirror; use --force" };
    if (other.role === "secondary" && mirror.mayHaveReverted && other.term >= term) {
      return {
        why: "the quorum was forced here, so the other site may have newer data; fail over there, or give them up with --force",
      };
    }
    if (other.role === "secondary" || (role === "secondary" && other.role === "fenced"))
      return null;
    if (role === "fenced" && other.role === "primary") {
      return {
        why: "the other site is the primary now; to fail back with its writes, demote this site first",
      };
    }
    if (role === "fenced" || !other.mayTakeOver) {
      return { why: "the other site must give it up first; run `endisk mirror demote` there" };
    }
    if (other.fault) {
      const why = `it is failing, so the last writes could not come here: ${other.fault}; mend that first, or give them up with --force`;
      return { why, waitMs: retryMsMax };
    }
    return disconnect ? null : this.#useThere(site, other);
  }

  /** A forced failover cannot wait for the other site, but it heeds one that answers at once. */
  async #forcedObstacle(
    { id, site, term }: MirrorRecord,
    disconnect: boolean,
  ): Promise<Obstacle | null> {
    if (disconnect) return null;
    const asking = askSite(this.#deps, site, { ask: "obstacles", id, term }).catch(faultText);
    const other = await Promise.race([asking, pauseFor(this.#deps.clock, forcedAskMsMax)]);
    return typeof other === "object" && other.use?.isCertain ? this.#useThere(site, other) : null;
  }

  #useThere(site: string, { use }: Answer): Obstacle | null {
    return useObstacle(use && { ...use, text: `at site ${this.#siteName(site)}, ${use.text}` });
  }

  #siteName(id: string): string {
    return this.#deps.state().sites[id]?.name ?? id;
  }

  /** Takes a step towards serving the volumes where the first served one is. True once they are. */
  #moveTogether(uuids: readonly string[]): boolean {
    const { attachments } = this.#deps.volumes;
    const served = uuids.filter((uuid) => attachments.isServed(uuid));
    const brick = this.#deps.state().attachments[served[0] ?? ""]?.brick ?? 0;
    return served.map((uuid) => attachments.moveOn(uuid, brick)).every(Boolean);
  }
}
