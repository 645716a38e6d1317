import type { MirrorSettings } from "../../brick/cluster/mirrors.ts";
import type { CommandResult } from "../state/command-result.ts";
import type { Command } from "../state/commands.ts";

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

/**
 * What operators do to mirrors, at any brick. Each call asks the other site first if that is
 * needed, and then commits one command, so it happens wholly or not at all.
 */
export interface MirrorAdmin {
  /** Creates the mirror, or changes the one with this id. */
  set(wanted: MirrorWanted, submit: Submit): Promise<CommandResult>;
  /** The serving brick carries these out afterwards, and then clears `MirrorRecord.task`. */
  failOver(id: string, isForced: boolean, submit: Submit): Promise<CommandResult>;
  demote(id: string, submit: Submit): Promise<CommandResult>;
  delete(id: string, isForced: boolean, submit: Submit): Promise<CommandResult>;
}
