import { isDeepStrictEqual } from "node:util";
import { z } from "zod";
import {
  type ClusterState,
  keptVolumes,
  volumeCalled,
} from "../../../brick/cluster/cluster-state.ts";
import { own } from "../../../brick/cluster/records/accounts.ts";
import type { Owned, ProjectRecord } from "../../../brick/cluster/records/projects.ts";
import { hasFeature } from "../../../brick/rpc/feature-level.ts";
import { TiB } from "../../../brick/sizes.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import {
  addingCommand,
  brickNumber,
  type CommandIn,
  counter,
  plainCommand,
} from "../command-row.ts";
import { counted } from "../counted-text.ts";
import { listsHostRecord } from "../hosts/access.ts";
import { unknownInitiator } from "../hosts/access-commands.ts";
import { initiatorName } from "../hosts/access-schema.ts";
import { lockMsMax } from "../snapshots/snapshot-schema.ts";
import { kept } from "../tables.ts";
import {
  bandwidthLimit,
  copiesMax,
  credit,
  iopsLimit,
  projectName,
  volumeName,
} from "../values.ts";
import { unknownVolume, withVolume } from "../volumes/volume-commands.ts";
import { withContributions } from "./project-shares.ts";

/** Commands for projects and what belongs to them. project-quotas.ts enforces the quotas. */

/** The most bricks that one project can contribute. */
const bricksMax = 1024;

/** The settings of a `ProjectRecord`. In a change, an absent one stays, and null removes one. */
export const projectSettings = {
  provisionedBytesMax: counter.nullish().describe("quota: the sum of its volumes' sizes"),
  volumesMax: counter.nullish().describe("quota: its volumes, without deleted ones"),
  snapshotsMax: counter.nullish().describe("quota: its snapshots, and what its schedules may keep"),
  copiesMax: z
    .int()
    .min(1)
    .max(copiesMax)
    .nullish()
    .describe("copies that it may give a volume, if none has as many"),
  sharePercent: z
    .int()
    .min(0)
    .max(100)
    .nullish()
    .describe("its part of what others leave of each limit of the cluster; 25 by default"),
  lockSecondsMax: counter
    .positive()
    .max(lockMsMax / 1000)
    .nullish()
    .describe("how far ahead it may lock snapshots; by default it may not lock"),
  usedBytesMax: counter.nullish().describe("quota: the space that it uses, all copies counted"),
  iopsMax: iopsLimit.positive().nullish().describe("limit: commands a second, at least 100"),
  bytesPerSecondMax: bandwidthLimit.positive().nullish().describe("limit: at least 8 MiB a second"),
  bricks: z
    .array(brickNumber)
    .max(bricksMax)
    .readonly()
    .nullish()
    .describe("the bricks that it contributes"),
  credit: credit.nullish().describe("the share of its contribution that is added to usedBytesMax"),
  bytesPerSecondPerTiB: z
    .int()
    .min(0)
    .max(TiB)
    .nullish()
    .describe("bandwidth that each contributed TiB earns"),
};

export const projectCommands = {
  createProject: addingCommand(createProject, {
    name: projectName,
    /** The project records the date of its creation. */
    isDated: z.literal(true).optional(),
    ...projectSettings,
  }),
  /** A quota may be set below what the project has. */
  changeProject: plainCommand(changeProject, { name: projectName, ...projectSettings }),
  deleteProject: plainCommand(deleteProject, { name: projectName }),
  /** Gives a volume, with its snapshots, to a project. Without `project` it belongs to none. */
  moveVolume: addingCommand(moveVolume, { name: volumeName, project: projectName.optional() }),
  moveHost: addingCommand(moveHost, {
    name: initiatorName,
    project: projectName.optional(),
    /** Must be true for a host with a secret to leave its project. */
    keepSecret: z.boolean().optional(),
  }),
};
type CommandOf<Type> = CommandIn<typeof projectCommands, Type>;

/** The command that creates a project, in the form that the cluster's feature level allows. */
export function projectCreation(
  state: ClusterState,
  settings: Omit<CommandOf<"createProject">, "type" | "isDated">,
): CommandOf<"createProject"> {
  const date = hasFeature(state, "datedProjects") && ({ isDated: true } as const);
  return { type: "createProject", ...settings, ...date };
}

function createProject(state: ClusterState, command: CommandOf<"createProject">): Applied {
  const { name } = command;
  const [known, project] = [own(state.projects, name), withSettings({ name }, command)];
  if (known !== undefined) {
    const code = isDeepStrictEqual(withSettings({ name }, known), project) ? "no_change" : "taken";
    return refuse(state, code, `cannot create project ${name}: it exists; choose another name`);
  }
  const date = command.isDated && { createdMs: state.wallTimeMs };
  return withContributions(state, { ...project, ...date });
}

function changeProject(state: ClusterState, command: CommandOf<"changeProject">): Applied {
  const known = own(state.projects, command.name);
  if (known === undefined) return unknownProject(state, command.name);
  const project = withSettings(known, command);
  if (!isDeepStrictEqual(project, known)) return withContributions(state, project);
  return refuse(state, "no_change", `project ${command.name} has these settings already`);
}

function withSettings(project: ProjectRecord, given: object): ProjectRecord {
  const changes = Object.entries(given).filter(
    ([field, value]) => field in projectSettings && value !== undefined,
  );
  const fields = Object.entries({ ...project, ...Object.fromEntries(changes) });
  return {
    ...Object.fromEntries(fields.filter(([, value]) => value !== null)),
    name: project.name,
  };
}

/** A project must be empty, or a later one of the same name would inherit what it left. */
function deleteProject(state: ClusterState, { name }: CommandOf<"deleteProject">): Applied {
  if (own(state.projects, name) === undefined) return unknownProject(state, name);
  const tables: Record<string, Record<string, Owned>> = {
    volume: state.volumes,
    "deleted volume": state.deleted,
    "destroyed volume": state.destroyed ?? {},
    host: state.initiators,
    user: state.accounts.users,
    "API token": state.accounts.tokens,
  };
  const left = Object.entries(tables).flatMap(([noun, table]) => {
    const count = Object.values(table).filter(({ project }) => project === name).length;
    return count === 0 ? [] : counted(count, noun);
  });
  if (left.length > 0) {
    const hasDeleted = Object.values(state.deleted).some(({ project }) => project === name);
    const how = hasDeleted ? " (`endisk volume destroy NAME` destroys a deleted volume)" : "";
    const hasKept = Object.values(state.destroyed ?? {}).some(({ project }) => project === name);
    const kept = hasKept ? "; a destroyed volume goes with its last snapshot" : "";
    const message = `cannot delete project ${name}: it has ${left.join(", ")}; remove those first${how}${kept}`;
    return refuse(state, "not_now", message);
  }
  // A later project of this name would be open to the site too.
  const site = Object.values(state.sites).find(({ projects }) => projects?.includes(name));
  if (site !== undefined) {
    const message = `cannot delete project ${name}: it is open to site ${site.name}; change that with \`endisk site set\` first`;
    return refuse(state, "not_now", message);
  }
  const { [name]: _deleted, ...projects } = state.projects;
  const links = kept(state.accounts.links, ({ project }) => project !== name);
  const attachTokens = kept(state.attachTokens, ({ project }) => project !== name);
  const selectorSchedules = state.selectorSchedules?.filter((it) => it.selector.project !== name);
  const rest = { projects, attachTokens, ...(selectorSchedules && { selectorSchedules }) };
  return done({ ...state, ...rest, accounts: { ...state.accounts, links } });
}

function moveVolume(state: ClusterState, { name, project }: CommandOf<"moveVolume">): Applied {
  const volume = volumeCalled(state, name);
  if (volume === undefined) return unknownVolume(state, "move", name);
  if (volume.project === project) return refuse(state, "no_change", `volume ${name} is there`);
  const hosts = Object.keys(volume.access);
  const withSecret = hosts.find((host) => !listsHostRecord(volume, host));
  if (withSecret !== undefined && volume.project !== undefined) {
    const message = `cannot move volume ${name}: project ${volume.project} knows the secret of host ${withSecret}, and would keep its access; deny that host first`;
    return refuse(state, "not_now", message);
  }
  const stranger = hosts
    .filter((host) => listsHostRecord(volume, host))
    .map((host) => state.initiators[host]!)
    .find((host) => host.project !== undefined && host.project !== project);
  if (stranger === undefined) return done(withVolume(state, ownedBy(volume, project)));
  const message = `cannot move volume ${name}: host ${stranger.name} of project ${stranger.project} would keep its access; deny it, or take it out of its project first`;
  return refuse(state, "not_now", message);
}

/** A project can replace its hosts' secrets, so it gains every volume that they may use. */
function moveHost(state: ClusterState, command: CommandOf<"moveHost">): Applied {
  const { name, project, keepSecret } = command;
  const host = state.initiators[name];
  if (host === undefined) return unknownInitiator(state, "move", name);
  if (host.project === project) return refuse(state, "no_change", `host ${name} is there`);
  if (host.project !== undefined && host.chap !== null && !keepSecret) {
    const message = `cannot move host ${name}: project ${host.project} may know its secret, and could use every volume that the host gets; remove the host and add it anew, or use --keep-secret`;
    return refuse(state, "not_now", message);
  }
  const exposed = keptVolumes(state).find(
    (volume) =>
      listsHostRecord(volume, name) && project !== undefined && volume.project !== project,
  );
  if (exposed === undefined) {
    return done({ ...state, initiators: { ...state.initiators, [name]: ownedBy(host, project) } });
  }
  const message = `cannot move host ${name}: project ${project} would gain its access to volume ${exposed.name}; move that volume, deny the access, or destroy it if it is deleted`;
  return refuse(state, "not_now", message);
}

function ownedBy<Kept extends Owned>({ project: _old, ...rest }: Kept, project?: string) {
  return { ...rest, ...(project !== undefined && { project }) };
}

export function unknownProject(state: ClusterState, name: string): Applied {
  return refuse(
    state,
    "unknown",
    `there is no project ${name}; \`endisk project list\` names them`,
  );
}
