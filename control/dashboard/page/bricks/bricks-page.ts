import { useEffect, useState } from "preact/hooks";
import type { Brick, Overview } from "../../../api/resources/cluster-resources.ts";
import { usePage } from "../frame/page-context.ts";
import { useTitle } from "../frame/title.ts";
import { html } from "../parts/html.ts";
import { icon } from "../parts/icon.ts";
import { partText } from "../text/size.ts";
import { counted, listed } from "../text/words.ts";
import { AddBrick } from "./add-brick.ts";
import { BrickQuestion, type BrickVerb } from "./brick-question.ts";
import { brickRow } from "./brick-row.ts";
import { ClusterSecret } from "./cluster-secret.ts";
import { BalanceVolumes, Rebalance } from "./rebalance.ts";

const addHash = "#add";

export function BricksPage() {
  const { live, isAdmin } = usePage();
  const [isAdding, setAdding] = useState(false);
  const [asked, ask] = useState<{ brick: Brick; verb: BrickVerb } | null>(null);
  useTitle("Bricks");
  useEffect(() => {
    if (location.hash === addHash && isAdmin) setAdding(true);
  }, []);
  const stopAdding = () => {
    setAdding(false);
    history.replaceState(null, "", location.pathname);
  };
  const bricks = Object.values(live.bricks);
  const volumes = Object.values(live.volumes);
  const { space } = live.overview;
  return html`<div class="page">
    <header class="title">
      <div><h1>Bricks</h1>
        <p>${partText(space.freeBytes, space.capacityBytes)} free. ${buildsText(bricks)}</p>
        ${space.classes && html`<p>${space.classes.map(classText).join(" ")}</p>`}</div>
      ${
        isAdmin &&
        html`<div class="actions"><button class="button main" onClick=${() => setAdding(true)}
          >${icon("plus")}Add brick</button></div>`
      }
    </header>
    <section class="panel">
      <table class="table bricks">
        <thead><tr><th scope="col">Brick</th><th scope="col">Space</th><th scope="col">State</th>
          <th scope="col">Serves</th><th scope="col">Memory</th><td></td></tr></thead>
        <tbody>${bricks.map((brick) =>
          brickRow(brick, volumes, isAdmin, (verb) => ask({ brick, verb })),
        )}</tbody>
      </table>
    </section>
    <${Rebalance} mode=${live.overview.rebalance} />
    <${BalanceVolumes} isOn=${live.overview.balanceVolumes} />
    ${isAdmin && html`<${ClusterSecret} />`}
    ${isAdding && html`<${AddBrick} onClose=${stopAdding} />`}
    ${asked && html`<${BrickQuestion} ...${asked} onClose=${() => ask(null)} />`}
  </div>`;
}

function classText(space: NonNullable<Overview["space"]["classes"]>[number]): string {
  const name = space.deviceClass?.toUpperCase() ?? "Unknown class";
  return `${name}: ${partText(space.freeBytes, space.capacityBytes)} free.`;
}

/** Lists the bricks' versions, which differ only during an upgrade. */
function buildsText(bricks: readonly Brick[]): string {
  const builds = [...new Set(bricks.flatMap(({ build }) => build ?? []))].sort();
  if (builds.length === 0) return counted(bricks.length, "brick");
  if (builds.length === 1) return `All run version ${builds[0]}.`;
  return `They run versions ${listed(builds)}.`;
}
