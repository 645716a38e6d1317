import { z } from "zod";
import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import { keyDomainMax } from "../../brick/crypt/key-file.ts";
import { type Applied, done } from "./command-result.ts";
import { snapshotVolumesMax } from "./snapshots/snapshot-schema.ts";

/**
 * Each subject has a table of its commands. A row's key is the command's type, and the row holds
 * the function that applies the command and the schemas of its fields. cluster-machine.ts joins the
 * tables, and checks that each function accepts its row's command.
 */

/** A command that any brick may submit. */
export function plainCommand<Apply, Fields extends z.ZodRawShape>(apply: Apply, fields: Fields) {
  return { apply, fields, isLeaderOnly: false, isAdding: false };
}

/** A command that only the Raft leader may propose, as it depends on keepalives sent to it. */
export const leaderCommand: typeof plainCommand = (apply, fields) => ({
  ...plainCommand(apply, fields),
  isLeaderOnly: true,
});

/** A command that enlarges the state, and is refused beyond a limit or a share (limits/). */
export const addingCommand: typeof plainCommand = (apply, fields) => ({
  ...plainCommand(apply, fields),
  isAdding: true,
});

/** A field that any command may have: the project to which it is confined (project-scope.ts). */
export interface InScope {
  readonly scope?: string | undefined;
}

type CommandTable = Readonly<Record<string, { readonly fields: z.ZodRawShape }>>;

type CommandsByType<Table extends CommandTable> = {
  [Type in keyof Table & string]: z.output<
    z.ZodObject<{ type: z.ZodLiteral<Type> } & Table[Type]["fields"]>
  >;
};

/** The table's command of this type, or by default the union of all its commands. */
export type CommandIn<Table extends CommandTable, Type = string> = CommandsByType<Table>[Type &
  keyof Table &
  string];

/** Applies a command that only logs an event. It copies the state, or no event would be derived. */
export function logOnly(state: ClusterState): Applied {
  return done({ ...state });
}

const brickNumberRange = "bricks are numbered from 1 to 65535";
export const brickNumber = z.number().int().min(1, brickNumberRange).max(65_535, brickNumberRange);
export const counter = z.number().int().min(0).max(Number.MAX_SAFE_INTEGER);
export const keyDomain = z.number().int().min(1).max(keyDomainMax);
export const id128 = z.string().regex(/^[0-9a-f]{32}$/, "32 lower-case hex digits");
export const uuids = z.array(id128).min(1).max(snapshotVolumesMax).readonly();
/** The brick that submits a command, and its boot number. */
export const asker = z.object({ brick: brickNumber, boot: counter });
