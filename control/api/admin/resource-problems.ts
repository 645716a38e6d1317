import { z } from "zod";
import { type ClusterState, volumeNamed } from "../../../brick/cluster/cluster-state.ts";
import { backupKey, backupStatusKey, type Concerns } from "../../health/concerns.ts";
import type { Backup, BackupSchedule, BackupStatus } from "../resources/backup-resources.ts";
import type { Brick, Volume } from "../resources/cluster-resources.ts";
import type { Journal, Schedule, Snapshot } from "../resources/snapshot-resources.ts";
import { inGeneralTerms } from "./project-view.ts";
import type { Route } from "./route.ts";

/**
 * A list must not look healthy while `endisk status` knows better. So every GET that answers with a
 * resource, or a list of them, adds to each the problems that concern it. No route can forget that.
 */

interface Kind {
  /** What problems call the resource. `state` has only what the caller may see. */
  readonly keysOf: (resource: never, state: ClusterState) => Concerns;
  /** Its problems follow from the state alone, so a frozen brick does not delay its list. */
  readonly isOfState?: true;
}

type Named = { readonly name: string };

const ofVolume = ({ uuid }: Pick<Volume, "uuid">) => ({ volumes: [uuid] });

/** By the id of the resource's schema. */
export const resourceKinds: Readonly<Record<string, Kind>> = {
  Volume: { keysOf: ofVolume },
  VolumeWithDetails: { keysOf: ofVolume },
  DeletedVolume: { keysOf: ofVolume },
  Brick: { keysOf: ({ number }: Brick) => ({ bricks: [number] }) },
  Snapshot: { keysOf: ({ id }: Snapshot) => ({ snapshots: [id] }), isOfState: true },
  Journal: {
    keysOf: ({ volume }: Journal, state) => ({ journals: uuidsOf(state, [volume]) }),
    isOfState: true,
  },
  Schedule: {
    keysOf: ({ volumes }: Schedule, state) => ({ schedules: uuidsOf(state, volumes) }),
    isOfState: true,
  },
  Repository: { keysOf: ({ name }: Named) => ({ repositories: [name] }) },
  Backup: {
    keysOf: ({ id, repository }: Backup) => ({
      backups: [backupKey(repository, id)],
      backupsIn: [repository],
    }),
  },
  BackupStatus: {
    keysOf: ({ volume, repository }: BackupStatus, state) => backedUp(state, [volume], repository),
  },
  BackupSchedule: {
    keysOf: ({ volumes, repository }: BackupSchedule, state) =>
      backedUp(state, volumes, repository),
  },
  Mirror: { keysOf: ({ name }: Named) => ({ mirrors: [name] }) },
  Site: { keysOf: ({ name }: Named) => ({ sites: [name] }) },
  Project: { keysOf: ({ name }: Named) => ({ projects: [name] }), isOfState: true },
  Receiver: { keysOf: ({ name }: Named) => ({ receivers: [name] }), isOfState: true },
  Certificate: { keysOf: () => ({ certificates: ["browsers"] }), isOfState: true },
};

function uuidsOf(state: ClusterState, names: readonly string[]): string[] {
  return names.flatMap((name) => volumeNamed(state, name)?.uuid ?? []);
}

function backedUp(state: ClusterState, volumes: readonly string[], repository: string): Concerns {
  const backupStatuses = uuidsOf(state, volumes).map((uuid) => backupStatusKey(uuid, repository));
  return { backupStatuses, backupsIn: [repository] };
}

/** The id of the schema that a route answers with or lists, if that has one. */
export function resourceOf({ reply }: Pick<Route, "reply">): { id?: string; isList: boolean } {
  const items = reply instanceof z.ZodObject ? reply.shape.items : undefined;
  const isList = items instanceof z.ZodArray;
  const id = z.globalRegistry.get(isList ? items.element : reply)?.id;
  return id === undefined ? { isList } : { id, isList };
}

export function withProblems<Routes extends Readonly<Record<string, Route>>>(
  routes: Routes,
): Routes {
  const rows = Object.entries(routes).map(([name, route]) => {
    const { id = "", isList } = resourceOf(route);
    const kind = name.startsWith("GET ") ? resourceKinds[id] : undefined;
    return [name, kind === undefined ? route : { ...route, act: actOf(route, kind, isList) }];
  });
  return Object.fromEntries(rows);
}

function actOf(route: Route, { keysOf, isOfState }: Kind, isList: boolean): Route["act"] {
  return async (admin, input) => {
    const { watch } = admin.deps;
    // Both may wait for a frozen brick, so they do it at the same time.
    const [reply, reports] = await Promise.all([
      route.act(admin, input) as Promise<{ items: object[] }>,
      isOfState ? undefined : watch.reports(),
    ]);
    const index = watch.problemIndex(reports?.stats);
    const { state, project } = admin;
    const marked = (resource: object) => {
      const found = index.about(keysOf(resource as never, state));
      if (found === undefined) return resource;
      return { ...resource, problems: project === undefined ? found : inGeneralTerms(found) };
    };
    return isList ? { ...reply, items: reply.items.map(marked) } : marked(reply);
  };
}
