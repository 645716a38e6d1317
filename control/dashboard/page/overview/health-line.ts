import type { Overview } from "../../../api/resources/cluster-resources.ts";
import { type Children, html } from "../parts/html.ts";

const signs = {
  ok: { word: "In order", path: "m13.5 22.8 5.8 5.8 11.6-12" },
  warning: { word: "Warning", path: "M22 13.5v11M22 30.5v.1" },
  critical: { word: "Critical", path: "M22 13.5v11M22 30.5v.1" },
} as const;

/** A longer headline gets smaller type, so that a second line does not push the page down. */
const largeCharactersMax = 56;

/** The headline of the overview, which says whether the data is safe. */
export function healthLine({ state, headline, detail }: Overview["health"], action: Children) {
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
