import type { Event } from "../../../api/resources/cluster-resources.ts";
import { eventRow } from "../events/event-row.ts";
import { html } from "../parts/html.ts";
import { dateTimeText } from "../text/date-time.ts";

const shownMax = 6;

export function latestEvents(events: readonly Event[], now: Date) {
  const timeOf = (at: Date) => dateTimeText(at, now);
  return html`<section class="panel">
    <header><h2>Recent events</h2><a class="link" href="/events">All events</a></header>
    <ul class="feed latest">${events.slice(0, shownMax).map((event) => eventRow(event, timeOf))}</ul>
  </section>`;
}
