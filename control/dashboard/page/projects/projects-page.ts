import { useState } from "preact/hooks";
import type { Project } from "../../../api/resources/project-resources.ts";
import { change } from "../cluster/api.ts";
import { useList, versionOf } from "../cluster/list.ts";
import { usePage } from "../frame/page-context.ts";
import { useTitle } from "../frame/title.ts";
import { Confirm } from "../parts/dialog.ts";
import { whenLoaded } from "../parts/empty.ts";
import { gauge } from "../parts/gauge.ts";
import { html } from "../parts/html.ts";
import { icon } from "../parts/icon.ts";
import { Menu } from "../parts/menu.ts";
import { problemMark } from "../parts/problems.ts";
import { sizeText } from "../text/size.ts";
import { limitWords } from "../volumes/limit-volume.ts";
import { ProjectForm, quotas } from "./project-form.ts";

export function ProjectsPage() {
  useTitle("Projects");
  return html`<div class="page">
    <header class="title"><div><h1>Projects</h1>
      <p>Tenants with their own volumes, hosts, users and quotas.</p></div></header>
    <${ProjectsPanel} />
  </div>`;
}

/** Lists the projects with their quotas. A project's user sees only that project. */
export function ProjectsPanel() {
  const { live, isAdmin } = usePage();
  const [changes, setChanges] = useState(0);
  const [asked, ask] = useState<{ verb: "form" | "shares" | "delete"; project?: Project } | null>(
    null,
  );
  const projects = useList("GET /v1/projects", {}, `${versionOf(live)} ${changes}`);
  const onClose = () => {
    ask(null);
    setChanges(changes + 1);
  };
  const row = (project: Project) => {
    const items = [
      { text: "Change quotas", act: () => ask({ verb: "form", project }) },
      { text: "Change limits and shares", act: () => ask({ verb: "shares", project }) },
      { text: "Delete", isDanger: true, act: () => ask({ verb: "delete", project }) },
    ];
    const cells = quotas.map(({ head, used, most, text }) => {
      const [has, quota] = [project[used], project[used === "usedBytes" ? "quotaBytes" : most]];
      return html`<td data-head=${head}>${text(has)}${quota !== undefined && html` of ${text(quota)}${gauge(has, quota)}`}</td>`;
    });
    const { iopsMax: iops, bandwidthBytesPerSecond: bytesPerSecond, bricks } = project;
    return html`<tr key=${project.name}><th scope="row">${project.name}${problemMark(project)}</th>${cells}
      <td data-head="Limits">${limitWords({ iops, bytesPerSecond }) || "None"}</td>
      <td data-head="Contributed">${bricks === undefined ? "None" : sizeText(project.contributedBytes)}</td>
      <td>${isAdmin && html`<${Menu} isSmall label=${`More for ${project.name}`} items=${items} />`}</td></tr>`;
  };
  const name = asked?.project?.name ?? "";
  return html`<section class="panel">
    <header><h2>Quotas</h2>
      ${isAdmin && html`<button class="button small" onClick=${() => ask({ verb: "form" })}>${icon("plus")}Create project</button>`}
    </header>
    ${whenLoaded(projects, (list) =>
      list.length === 0
        ? html`<p class="soft pad">There are no projects yet.</p>`
        : html`<table class="table access cards"><thead><tr><th scope="col">Project</th>
            ${quotas.map(({ head }) => html`<th scope="col">${head}</th>`)}
            <th scope="col">Limits</th><th scope="col">Contributed</th><td></td></tr></thead>
            <tbody>${list.map(row)}</tbody></table>`,
    )}
    ${asked && asked.verb !== "delete" && html`<${ProjectForm} project=${asked.project} isShares=${asked.verb === "shares"} onClose=${onClose} />`}
    ${
      asked?.verb === "delete" &&
      html`<${Confirm} title=${`Delete ${name}?`} verb="Delete" onDone=${onClose} onClose=${onClose}
        act=${change("POST /v1/projects/{name}/delete", { name })}>
        <p>Only a project without volumes, hosts, users and tokens can be deleted.</p><//>`
    }
  </section>`;
}
