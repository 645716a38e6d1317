import type { Brick, Job, Volume } from "../../../api/resources/cluster-resources.ts";
import { html } from "../parts/html.ts";
import { Menu, type MenuItem } from "../parts/menu.ts";
import { tag, withCode } from "../parts/notice.ts";
import { problemMark } from "../parts/problems.ts";
import { spanText } from "../text/date-time.ts";
import { partText } from "../text/size.ts";
import { firstOf, sentence } from "../text/words.ts";
import type { BrickVerb } from "./brick-question.ts";
import { brickSpaceText, brickWall, servedNames, stateOf } from "./brick-state.ts";

const namesMax = 4;

export function brickRow(
  brick: Brick,
  volumes: readonly Volume[],
  isAdmin: boolean,
  ask: (verb: BrickVerb) => void,
) {
  const { number, memoryBytes, memoryBytesMax, job, machine, domain } = brick;
  const host = hostOf(brick.portalAddress ?? brick.peerAddress);
  const place = [machine, host, domain, brick.deviceClass?.toUpperCase()].filter(Boolean);
  const { word, tone, picture } = stateOf(brick);
  const served = servedNames(brick, volumes);
  const memory =
    memoryBytes !== undefined && memoryBytesMax !== undefined
      ? partText(memoryBytes, memoryBytesMax)
      : "–";
  const items = isAdmin ? itemsFor(brick, ask) : [];
  return html`<tr key=${number} id=${`brick-${number}`}>
    <th scope="row">Brick ${number}
      <small>${place.join(", ")}</small></th>
    <td>${brickWall(brick)}
      <small class="ends"><span>${brickSpaceText(brick)}</span>${leftText(job)}</small>${problemMark(brick)}</td>
    <td>${tag(tone, word, picture)}${brick.bypassed && html`<small class="ends">Bypassed</small>`}</td>
    <td>${served.length === 0 ? "–" : firstOf(served, namesMax)}</td>
    <td>${memory}</td>
    <td>${items.length > 0 && html`<${Menu} isSmall label=${`More for brick ${number}`} items=${items} />`}</td>
  </tr>`;
}

const hostOf = (address: string) => address.slice(0, address.lastIndexOf(":"));

function leftText(job: Job | undefined) {
  if (job?.waitsFor !== undefined) return html`<span>${withCode(sentence(job.waitsFor))}</span>`;
  if (job?.leftSeconds === undefined) return null;
  return html`<span>About ${spanText(job.leftSeconds)} left</span>`;
}

/** The menu items for a brick, chosen by its status. The API refuses premature actions. */
function itemsFor(brick: Brick, ask: (verb: BrickVerb) => void): MenuItem[] {
  const { status, reachable, spare, witness } = brick;
  if (status === "removed") return [];
  const lost = { text: "Remove as lost", isDanger: true, act: () => ask("lose") };
  if (status === "failed" || !reachable) return [lost];
  if (status === "draining") {
    const keep = { text: "Stop draining", act: () => ask("keep") };
    return [keep, { text: "Remove", isDanger: true, act: () => ask("remove") }];
  }
  const drain = { text: "Drain", act: () => ask("drain") };
  return spare && !witness ? [{ text: "Use it now", act: () => ask("use") }, drain] : [drain];
}
