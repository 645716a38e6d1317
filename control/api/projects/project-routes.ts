import { z } from "zod";
import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { contributedBytes, limitsOf, quotaOf } from "../../../brick/cluster/records/projects.ts";
import { projectCreation, projectSettings } from "../../state/projects/project-commands.ts";
import { noUsage, usageByProject } from "../../state/projects/project-quotas.ts";
import { projectName as name } from "../../state/values.ts";
import type { Admin } from "../admin/admin.ts";
import { pageInput, pageOf } from "../admin/lists.ts";
import { Refusal } from "../admin/refusal.ts";
import { route } from "../admin/route.ts";
import { listOf } from "../resources/fields.ts";
import { type Project, project } from "../resources/project-resources.ts";

const settings = z.object({ name, ...projectSettings });

export const projectRoutes = {
  "GET /v1/projects": route({
    summary: "List the projects, with their quotas and what they use",
    role: "viewer",
    forProjects: true,
    commands: ["project list"],
    input: z.object(pageInput),
    reply: listOf(project),
    act: async (admin, input) => pageOf(await visibleProjects(admin), ({ name }) => name, input),
  }),
  "POST /v1/projects": route({
    summary: "Create a project: a tenant with its own volumes, hosts and quotas",
    role: "admin",
    commands: ["project create"],
    input: settings,
    reply: project,
    act: async (admin, input) => {
      await admin.submit(projectCreation(admin.state, input));
      return showProject(admin, input);
    },
  }),
  "GET /v1/projects/{name}": route({
    summary: "Show a project",
    role: "viewer",
    forProjects: true,
    commands: ["project show"],
    input: z.object({ name }),
    reply: project,
    act: showProject,
  }),
  "POST /v1/projects/{name}/set": route({
    summary: "Change a project's settings; an absent field stays, and null removes a setting",
    role: "admin",
    commands: ["project set"],
    input: settings,
    reply: project,
    act: async (admin, input) => {
      await admin.submit({ type: "changeProject", ...input });
      return showProject(admin, input);
    },
  }),
  "POST /v1/projects/{name}/delete": route({
    summary: "Delete an empty project",
    role: "admin",
    commands: ["project delete"],
    input: z.object({ name }),
    reply: z.object({}),
    act: (admin, { name }) => admin.change({ type: "deleteProject", name }),
  }),
};

export function projectViews(state: ClusterState): Project[] {
  const usage = usageByProject(state);
  return Object.values(state.projects).map((record) => {
    const { contributions: _given, averagedMs: _averaged, createdMs: _created, ...rest } = record;
    const { usedBytes = 0, ...settings } = rest;
    return {
      ...settings,
      ...(usage.get(record.name) ?? noUsage),
      usedBytes,
      quotaBytes: quotaOf(record),
      bandwidthBytesPerSecond: limitsOf(record)?.bytesPerSecond,
      contributedBytes: contributedBytes(record),
    };
  });
}

/** Usage comes from the whole state, since shared snapshots count but are hidden. */
async function visibleProjects(admin: Admin): Promise<Project[]> {
  const { projects } = await admin.fresh();
  return projectViews({ ...admin.node.control.state(), projects });
}

async function showProject(admin: Admin, { name }: { name: string }): Promise<Project> {
  const found = (await visibleProjects(admin)).find((project) => project.name === name);
  if (found === undefined) throw new Refusal("not_found", `there is no project ${name}`);
  return found;
}
