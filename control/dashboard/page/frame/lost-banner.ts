import type { Live } from "../../../api/resources/cluster-resources.ts";
import { portalsOf } from "../cluster/portals.ts";
import { withoutRoot } from "../cluster/root.ts";
import { sessionKeyHash } from "../cluster/session-key.ts";
import { html } from "../parts/html.ts";
import { icon } from "../parts/icon.ts";
import { secondText } from "../text/date-time.ts";

/** Warns while the brick that serves the page does not answer, and links to another brick. */
export function lostBanner(live: Live, isFresh: boolean) {
  const { at, overview } = live;
  if (isFresh) return null;
  const others = portalsOf(live).filter(
    ({ number, reachable }) => number !== overview.brick && reachable,
  );
  const next = others.find(({ number }) => number > overview.brick) ?? others[0];
  return html`<div class="banner" role="alert"><div>
    ${icon("warning")}
    <span><b>Brick ${overview.brick} stopped answering.</b> This is the state as of ${secondText(new Date(at))}.</span>
    ${
      next &&
      html`<a class="button small" href=${samePageAt(next.apiAddress)}
        >Continue at brick ${next.number}</a>`
    }
  </div></div>`;
}

function samePageAt(address: string): string {
  const page = `${location.protocol}//${address}${withoutRoot(location.pathname)}`;
  // Only a brick on this host gets the session's cookie.
  return address.startsWith(`${location.hostname}:`) ? `${page}${sessionKeyHash()}` : page;
}
