import { useState } from "preact/hooks";
import type { Event as ClusterEvent } from "../../../api/resources/cluster-resources.ts";
import { useList } from "../cluster/list.ts";
import { usePage } from "../frame/page-context.ts";
import { useTitle } from "../frame/title.ts";
import { whenLoaded } from "../parts/empty.ts";
import { html, typed } from "../parts/html.ts";
import { clockText, wholeDayText } from "../text/date-time.ts";
import { eventRow } from "./event-row.ts";

const rowsAtOnce = 100;

export function EventsPage() {
  const { live, now } = usePage();
  const [wanted, setWanted] = useState("");
  const [showsInternal, setShowsInternal] = useState(false);
  const [rows, setRows] = useState(rowsAtOnce);
  useTitle("Events");
  const events = useList(
    "GET /v1/events",
    { internal: showsInternal },
    live.overview.events[0]?.sequence,
  );
  const isWanted = ({ text }: ClusterEvent) =>
    text.toLowerCase().includes(wanted.trim().toLowerCase());
  return html`<div class="page">
    <header class="title">
      <div><h1>Events</h1><p>What happened, the newest first.</p></div>
      <div class="actions">
        <label class="check"><input type="checkbox" checked=${showsInternal}
          onChange=${() => setShowsInternal(!showsInternal)} /><span>Internal events</span></label>
        <input class="field search" type="search" placeholder="Find an event" aria-label="Find an event"
          value=${wanted} onInput=${(event: Event) => setWanted(typed(event))} />
      </div>
    </header>
    ${whenLoaded(events, (all) => {
      const found = all.filter(isWanted).reverse();
      return [
        ...byDay(found.slice(0, rows), now),
        found.length === 0 &&
          html`<section class="panel"><p class="soft pad" role="status">No such event.</p></section>`,
        found.length > rows &&
          html`<button class="button" onClick=${() => setRows(rows + rowsAtOnce)}>Show older events</button>`,
      ];
    })}
  </div>`;
}

function byDay(events: readonly ClusterEvent[], now: Date) {
  const days = Map.groupBy(events, ({ at }) =>
    at === undefined ? "Time not known" : wholeDayText(new Date(at), now),
  );
  return [...days].map(
    ([day, list]) => html`<section class="panel" key=${day}><header><h2>${day}</h2></header>
      <ul class="feed wide">${list.map((event) => eventRow(event, clockText))}</ul></section>`,
  );
}
