import { usePage } from "../frame/page-context.ts";
import { useTitle } from "../frame/title.ts";
import { html } from "../parts/html.ts";
import { icon } from "../parts/icon.ts";
import { ProjectsPanel } from "../projects/projects-page.ts";
import { volumeTable } from "../volumes/volume-table.ts";
import { brickCards } from "./brick-cards.ts";
import { healthLine } from "./health-line.ts";
import { incidentPanel, worthKnowing } from "./incident-panel.ts";
import { latestEvents } from "./latest-events.ts";
import { Numbers } from "./numbers.ts";
import { useIncidents } from "./use-incidents.ts";

const volumesShown = 10;

export function OverviewPage() {
  const { live, session, now, mayChange, isAdmin } = usePage();
  const { overview, bricks } = live;
  const volumes = Object.values(live.volumes);
  useTitle("Overview");
  const { incidents, isOver, action } = useIncidents(overview);
  return html`<div class="page">
    ${healthLine(overview.health, action)}
    ${incidents.map((incident) => incidentPanel(incident, now, isOver))}
    ${
      session.project === undefined
        ? html`<${Numbers} overview=${overview} at=${live.at} />
            ${brickCards(Object.values(bricks), volumes, isAdmin)}`
        : html`<${ProjectsPanel} />`
    }
    <div class="columns">
      <section class="panel">
        <header><h2>${volumes.length > volumesShown ? "Largest volumes" : "Volumes"}</h2>
          ${mayChange && html`<a class="button small" href="/create-volume">${icon("plus")}Create volume</a>`}
        </header>
        ${
          volumes.length === 0
            ? html`<p class="soft pad">There are none yet.</p>`
            : volumeTable(largest(volumes))
        }
        ${
          volumes.length > volumesShown &&
          html`<footer><a class="link" href="/volumes">All ${volumes.length.toLocaleString("en")} volumes</a></footer>`
        }
      </section>
      ${latestEvents(overview.events, now)}
    </div>
    ${worthKnowing(overview.health.problems)}
  </div>`;
}

/** Picks the volumes with the most used space. That changes slowly, so the rows stay in place. */
function largest<Sized extends { usedBytes: number }>(volumes: readonly Sized[]): readonly Sized[] {
  if (volumes.length <= volumesShown) return volumes;
  return volumes.toSorted((a, b) => b.usedBytes - a.usedBytes).slice(0, volumesShown);
}
