import { volumeByUuid } from "../../brick/cluster/cluster-state.ts";
import {
  type MirrorRecord,
  type MirrorSettings,
  mirrorOf,
} from "../../brick/cluster/records/mirrors.ts";
import { faultText } from "../../brick/mirror/mirror-session.ts";
import type { CommandFault, CommandResult } from "../state/command-result.ts";
import type { Command } from "../state/commands.ts";
import { setFault } from "../state/mirrors/mirror-commands.ts";
import { askSite, describe } from "./greeting.ts";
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

  /** Creates the mirror, or changes the one with this id. New volumes need the other site. */
  async set({ volumes, ...wanted }: MirrorWanted, submit: Submit): Promise<CommandResult> {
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
    while (!this.#moveTogether(uuids) && deps.clock.nowMs() < deadlineMs)
      await deps.volumes.changed(deadlineMs);
    return submit(command);
  }

  /** Sets the task. The serving brick carries it out, and then clears `MirrorRecord.task`. */
  async failOver(id: string, isForced: boolean, submit: Submit): Promise<CommandResult> {
    const mirror = this.#deps.state().mirrors[id];
    const why = isForced || mirror === undefined ? null : await this.#failoverObstacle(mirror);
    if (why !== null) return refusal("not_now", `cannot fail over mirror ${mirror!.name}: ${why}`);
    return submit({ type: "setMirrorTask", id, task: isForced ? "forcedFailover" : "failover" });
  }

  demote(id: string, submit: Submit): Promise<CommandResult> {
    return submit({ type: "setMirrorTask", id, task: "demote" });
  }

  /** Without force, the primary deletes the mirror at both sites. With it, only this site does. */
  delete(id: string, isForced: boolean, submit: Submit): Promise<CommandResult> {
    if (isForced) return submit({ type: "deleteMirror", id });
    return submit({ type: "setMirrorTask", id, task: "delete" });
  }

  /** Asks the other site, and returns why a planned failover cannot begin, or null if it can. */
  async #failoverObstacle({ id, site, term, role, task }: MirrorRecord): Promise<string | null> {
    if (role === "primary" || task === "failover") return null;
    const other = await askSite(this.#deps, site, { ask: "role", id, term }).catch(faultText);
    if (typeof other === "string") return `${other}; if that site is lost, use --force`;
    if (other.role === null) return "the other site has no such mirror; use --force";
    const willHandOver = role === "secondary" && (other.role === "fenced" || other.mayTakeOver);
    if (other.role === "secondary" || willHandOver) return null;
    if (role === "fenced" && other.role === "primary") {
      return "the other site is the primary now; to fail back with its writes, demote this site first";
    }
    return "the other site must give it up first; run `endisk mirror demote` there";
  }

  /** Takes a step towards serving the volumes where the first served one is. True once they are. */
  #moveTogether(uuids: readonly string[]): boolean {
    const { attachments } = this.#deps.volumes;
    const served = uuids.filter((uuid) => attachments.isServed(uuid));
    const brick = this.#deps.state().attachments[served[0] ?? ""]?.brick ?? 0;
    return served.map((uuid) => attachments.moveOn(uuid, brick)).every(Boolean);
  }
}
