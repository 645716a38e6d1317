import type { Event } from "../../../api/resources/cluster-resources.ts";
import { html } from "../parts/html.ts";
import { type IconName, icon } from "../parts/icon.ts";
import { withCode } from "../parts/notice.ts";
import { capital } from "../text/words.ts";

const pictures: Readonly<Record<string, IconName>> = {
  brick: "brick",
  volume: "volume",
  initiator: "host",
  host: "host",
};

/** `timeOf` formats the event's time, because a list that is grouped by day omits the date. */
export function eventRow(event: Event, timeOf: (at: Date) => string) {
  const { at, severity, subject, text, count, by } = event;
  const picture = severity === "info" ? (pictures[subject.split(" ")[0]!] ?? "info") : "warning";
  const notes = [
    at !== undefined && timeOf(new Date(at)),
    by !== undefined && `by ${by}`,
    count > 1 && `${count} times`,
  ];
  return html`<li>${icon(picture, severity)}
    <span>${severity !== "info" && html`<span class="unseen">${severity}: </span>`}${withCode(capital(text))}</span>
    <small>${notes.filter((note) => note !== false).join(", ")}</small></li>`;
}
