import type { Brick, Volume } from "../../../api/resources/cluster-resources.ts";
import { brickSpaceText, brickWall, servedNames, stateOf } from "../bricks/brick-state.ts";
import { html } from "../parts/html.ts";
import { icon } from "../parts/icon.ts";
import { firstOf } from "../text/words.ts";

const cardsMax = 12;

/** Shows the used space of each brick. */
export function brickCards(bricks: readonly Brick[], volumes: readonly Volume[], isAdmin: boolean) {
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
  const { word, isUsual } = stateOf(brick);
  const served = servedNames(brick, volumes);
  const doing = served.length === 0 ? "Serves no volume now" : `Serves ${firstOf(served, 3)}`;
  return html`<a href=${`/bricks#brick-${number}`}>
    <span><b>Brick ${number}</b>${brick.machine !== undefined && html`<small>on ${brick.machine}</small>`}
      <small>${brickSpaceText(brick)}</small></span>
    ${brickWall(brick)}
    <small>${isUsual ? doing : word}</small></a>`;
}
