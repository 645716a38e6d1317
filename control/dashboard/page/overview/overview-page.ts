import type { Brick, Overview, Volume } from "../../../api/resources/cluster-resources.ts";
import { brickSpaceText, brickWall, servedNames, stateOf } from "../bricks/brick-state.ts";
import { useHistory } from "../cluster/history.ts";
import { usePage } from "../frame/page-context.ts";
import { useTitle } from "../frame/title.ts";
import { sparkline } from "../parts/chart.ts";
import { gauge } from "../parts/gauge.ts";
import { type Children, html } from "../parts/html.ts";
import { icon } from "../parts/icon.ts";
import { bigNumber, trafficLines } from "../parts/traffic.ts";
import { ProjectsPanel } from "../projects/projects-page.ts";
import { partText, size } from "../text/size.ts";
import { counted, firstOf } from "../text/words.ts";
import { volumeTable } from "../volumes/volume-table.ts";
import { incidentPanel, worthKnowing } from "./incident-panel.ts";
import { latestEvents } from "./latest-events.ts";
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
          <a class="button small to-traffic" href="/traffic">Who is busy</a>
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

const cardsMax = 12;

/** Shows the used space of each brick. */
function brickCards(bricks: readonly Brick[], volumes: readonly Volume[], isAdmin: boolean) {
  return html`<section class="panel">
    <header><h2>Bricks</h2>
      ${isAdmin && html`<a class="button small" href="/bricks#add">${icon("plus")}Add brick</a>`}</header>
    <div class="brick-cards">${bricks.slice(0, cardsMax).map((brick) => card(brick, volumes))}</div>
    ${
      bricks.length > cardsMax &&
      html`<footer><a class="link" href="/bricks">All ${bricks.length} bricks</a></footer>`
    }
  </section>`;
}

function card(brick: Brick, volumes: readonly Volume[]) {
  const { number } = brick;
  const { word, tone, isUsual } = stateOf(brick);
  const isTroubled = tone === "warning" || tone === "critical";
  const served = servedNames(brick, volumes);
  const doing = served.length === 0 ? "Serves no volume now" : `Serves ${firstOf(served, 3)}`;
  return html`<a href=${`/bricks#brick-${number}`}>
    <span><b>Brick ${number}</b>${brick.machine !== undefined && html`<small>on ${brick.machine}</small>`}
      <small>${brickSpaceText(brick)}</small></span>
    ${brickWall(brick)}
    <small class=${isTroubled ? `problem ${tone}` : ""}>${isUsual ? doing : word}</small></a>`;
}

const signs = {
  ok: { word: "In order", path: "m13.5 22.8 5.8 5.8 11.6-12" },
  warning: { word: "Warning", path: "M22 13.5v11M22 30.5v.1" },
  critical: { word: "Critical", path: "M22 13.5v11M22 30.5v.1" },
} as const;

/** A longer headline gets smaller type, so that a second line does not push the page down. */
const largeCharactersMax = 56;

/** The headline of the overview, which says whether the data is safe. */
function healthLine({ state, headline, detail }: Overview["health"], action: Children) {
  const { word, path } = signs[state];
  const size = headline.length > largeCharactersMax ? "long" : "";
  return html`<section class="health">
    <svg class=${`sign ${state}`} viewBox="0 0 44 44" role="img" aria-label=${word}>
      ${
        state === "warning"
          ? html`<path class="ground" d="M22 4.5 41 38H3z" />`
          : html`<circle class="ground" cx="22" cy="22" r="20" />`
      }
      <path d=${path} />
    </svg>
    <div aria-live="polite"><h1 class=${size}>${headline}</h1><p>${detail}</p></div>
    ${action}
  </section>`;
}

/** Shows the free space, and the total traffic of all volumes. */
function Numbers({ overview, at }: { overview: Overview; at: string }) {
  const { space, traffic } = overview;
  const history = useHistory(undefined, "hour", at);
  const writable = size(space.writableBytes);
  return html`<section class="panel numbers" aria-label="Space and traffic">
    <div>
      ${bigNumber("Free space for", writable.value, `${writable.unit} more data`)}
      ${gauge(space.usedBytes, space.capacityBytes, "large")}
      <p class="faint">${partText(space.freeBytes, space.capacityBytes)} free, at ${counted(space.copies, "copy").replace("copys", "copies")}</p>
      ${space.forecast && html`<p class="faint">Full in about ${counted(space.forecast.fullInDays, "day")}</p>`}
    </div>
    ${trafficLines(traffic, history, "hour")
      .slice(1)
      .map(
        ({ now, line, label }) =>
          html`<div>${bigNumber(label, now.value, now.unit)}${sparkline(line)}</div>`,
      )}
  </section>`;
}
