import type { Live } from "../../../api/resources/cluster-resources.ts";
import { portalsOf } from "../cluster/portals.ts";
import { withoutRoot } from "../cluster/root.ts";
import { sessionKeyHash } from "../cluster/session-key.ts";
import { emptyPanel } from "../parts/empty.ts";
import { html } from "../parts/html.ts";
import { icon } from "../parts/icon.ts";
import { secondText } from "../text/date-time.ts";

/** The page cannot ask which of them answer, so it offers enough for one to be up. */
const linksMax = 8;

/** Warns while the brick that serves the page does not answer, and links to the others. */
export function lostBanner(live: Live, isFresh: boolean) {
  const { at, overview } = live;
  if (isFresh) return null;
  return html`<div class="banner" role="alert"><div>
    ${icon("warning")}
    <span><b>Brick ${overview.brick} stopped answering.</b> This is the state as of ${secondText(new Date(at))}.</span>
    ${otherBricks(live)}
  </div></div>`;
}

/** Replaces the dashboard of a removed brick, which no longer learns anything of the cluster. */
export function removedPanel(live: Live) {
  return html`<main class="first"><h1 class="unseen">END</h1>${emptyPanel(
    `Brick ${live.overview.brick} was removed from the cluster`,
    "It has served this page. The other bricks show the cluster as it is now.",
    html`<div class="actions">${otherBricks(live)}</div>`,
  )}</main>`;
}

function otherBricks(live: Live) {
  const others = portalsOf(live)
    .filter(({ status }) => status !== "removed" && status !== "failed")
    .filter(({ number }) => number !== live.overview.brick)
    .sort((a, b) => Number(b.reachable) - Number(a.reachable));
  return others
    .slice(0, linksMax)
    .map(
      ({ number, apiAddress }) =>
        html`<a class="button small" href=${samePageAt(apiAddress)}>Continue at brick ${number}</a>`,
    );
}

function samePageAt(address: string): string {
  const page = `${location.protocol}//${address}${withoutRoot(location.pathname)}`;
  // Only a brick on this host gets the session's cookie.
  return address.startsWith(`${location.hostname}:`) ? `${page}${sessionKeyHash()}` : page;
}
