import { volumeByUuid } from "../../brick/cluster/cluster-state.ts";
import { type MirrorSettings, mirrorOf } from "../../brick/cluster/mirrors.ts";
import { faultText } from "../../brick/mirror/mirror-session.ts";
import type { Volumes } from "../../brick/volume/portal/volumes.ts";
import type { CommandFault, CommandResult } from "../state/command-result.ts";
import type { Command } from "../state/commands.ts";
import { setFault } from "../state/mirror-commands.ts";
import { askSite, type CallerDeps, describe } from "./greeting.ts";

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

export interface MirrorAdminDeps extends CallerDeps {
  readonly volumes: Volumes;
  random(bytes: number): Buffer;
  /** The mapped bytes of all volumes, by branch. */
  mappedBytes(): Promise<ReadonlyMap<number, number>>;
}

/** How long it may take until one brick serves all volumes of a mirror. */
const gatherMsMax = 10_000;

const refusal = (code: CommandFault["code"], message: string): CommandResult => ({
  ok: false,
  fault: { code, message },
});

/**
 * What operators do to mirrors, at any brick whose state is current. Each call asks the other site
 * first if that is needed, and then commits one command, so it happens wholly or not at all.
 */
export class MirrorAdmin {
  readonly #deps: MirrorAdminDeps;

  constructor(deps: MirrorAdminDeps) {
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
    const newBytes = Math.floor(
      branches.reduce((sum, branch) => sum + (mapped.get(branch) ?? 0), 0),
    );
    const answer = await askSite(deps, wanted.site, {
      ask: "check",
      ...description,
      newBytes,
    }).catch(faultText);
    if (typeof answer === "string") return refusal("not_now", `${action}: ${answer}`);
    const deadlineMs = deps.clock.nowMs() + gatherMsMax;
    const uuids = [...(before?.members ?? []), ...added].map(({ uuid }) => uuid);
    while (!this.#gather(uuids) && deps.clock.nowMs() < deadlineMs)
      await deps.volumes.changed(deadlineMs);
    return submit(command);
  }

  /** The serving brick carries this and the following out, and then clears `MirrorRecord.task`. */
  async failOver(id: string, isForced: boolean, submit: Submit): Promise<CommandResult> {
    const mirror = this.#deps.state().mirrors[id];
    if (
      !isForced &&
      mirror?.role !== "primary" &&
      mirror?.task !== "failover" &&
      mirror !== undefined
    ) {
      const other = await askSite(this.#deps, mirror.site, {
        ask: "role",
        id,
        term: mirror.term,
      }).catch(faultText);
      const refused = (why: string) =>
        refusal("not_now", `cannot fail over mirror ${mirror.name}: ${why}`);
      const force = "if that site is lost, use --force";
      if (typeof other === "string") return refused(`${other}; ${force}`);
      if (other.role === null) return refused("the other site has no such mirror; use --force");
      if (
        other.role !== "secondary" &&
        (mirror.role === "fenced" || (other.role === "primary" && !other.mayTakeOver))
      ) {
        return refused("the other site must give it up first; run `endisk mirror demote` there");
      }
    }
    return submit({ type: "setMirrorTask", id, task: isForced ? "forcedFailover" : "failover" });
  }

  demote(id: string, submit: Submit): Promise<CommandResult> {
    return submit({ type: "setMirrorTask", id, task: "demote" });
  }

  /** Without force, the primary deletes the mirror at both sites. With it, only this site does. */
  delete(id: string, isForced: boolean, submit: Submit): Promise<CommandResult> {
    return submit(
      isForced ? { type: "deleteMirror", id } : { type: "setMirrorTask", id, task: "delete" },
    );
  }

  /** Takes a step towards serving the volumes where the first served one is. True once they are. */
  #gather(uuids: readonly string[]): boolean {
    const { attachments } = this.#deps.volumes;
    const served = uuids.filter((uuid) => attachments.isServed(uuid));
    const brick = this.#deps.state().attachments[served[0] ?? ""]?.brick ?? 0;
    return served.map((uuid) => attachments.moveOn(uuid, brick)).every(Boolean);
  }
}
