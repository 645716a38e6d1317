import type { Traffic } from "../../../api/resources/cluster-resources.ts";
import type { History, Top } from "../../../api/resources/traffic-resources.ts";
import type { Period } from "../../../history/steps.ts";
import { useReply } from "../cluster/list.ts";
import { usePage } from "../frame/page-context.ts";
import { volumePath } from "../frame/places.ts";
import { whenLoaded } from "../parts/empty.ts";
import { type Children, html } from "../parts/html.ts";
import { iopsText } from "../parts/traffic.ts";
import { exactText, sinceText } from "../text/date-time.ts";
import { megabytes, milliseconds } from "../text/size.ts";
import { counted, firstOf, printable } from "../text/words.ts";

/** A time in the past. Without `until`, it lasts until now. */
export interface Interval {
  readonly since: string;
  readonly until?: string;
}

interface BusyProps {
  readonly volume: string | undefined;
  /** Null for the present. */
  readonly chosen: Interval | null;
  readonly choose: (interval: Interval | null) => void;
  readonly period: Period;
  readonly history: History | null;
}

const rowsMax = 10;

/** Lists the busiest volumes, hosts and bricks; for one volume, only its hosts. */
export function BusyTables({ volume, chosen, choose, period, history }: BusyProps) {
  const { live, now } = usePage();
  const top = useReply("GET /v1/top", { volume, ...chosen }, chosen ? history?.until : live.at);
  const isWhole = chosen !== null && chosen.until === undefined;
  return html`<section class="panel busy" aria-label="Who is busy">
    <header>
      <h2>${chosen && top?.ok ? `Who was busy: ${intervalText(top.value, now)}` : "Who is busy"}</h2>
      <div class="choice" role="group" aria-label="Time">
        <button aria-pressed=${chosen === null} onClick=${() => choose(null)}>Now</button>
        <button aria-pressed=${isWhole} onClick=${() => history && choose({ since: history.since })}>Whole ${period}</button>
      </div></header>
    ${whenLoaded(top, ({ volumes, hosts, bricks }) => {
      if (volumes.length === 0) return html`<p class="soft pad">Nothing was read or written.</p>`;
      const ofHosts = tableOf("Host", hosts, hostName);
      if (volume !== undefined) return ofHosts;
      const ofBricks = tableOf("Brick", bricks, ({ number }) => `Brick ${number}`);
      return [tableOf("Volume", volumes, volumeName), ofHosts, ofBricks];
    })}
  </section>`;
}

function intervalText({ since, until }: Top, now: Date): string {
  return `${exactText(new Date(since), now)} to ${sinceText(new Date(until), now)}`;
}

function volumeName({ name, deleted }: Top["volumes"][number]) {
  return deleted
    ? html`${name}<small>Deleted</small>`
    : html`<a href=${volumePath(name)}>${name}</a>`;
}

function hostName({ name = "END itself", alias, volumes }: Top["hosts"][number]) {
  const text = printable(alias === undefined ? name : `${alias} (${name})`);
  return html`${text}<small>On ${firstOf(volumes, 3)}</small>`;
}

function tableOf<Row extends { traffic: Traffic }>(
  head: string,
  rows: readonly Row[],
  nameOf: (row: Row) => Children,
) {
  if (rows.length === 0) return null;
  const moreCount = rows.length - rowsMax;
  return html`<table class="table">
    <thead><tr><th scope="col">${head}</th><th scope="col">IOPS</th>
      <th scope="col">Reading <span>MB/s</span></th><th scope="col">Writing <span>MB/s</span></th>
      <th scope="col">Response <span>ms</span></th></tr></thead>
    <tbody>${rows.slice(0, rowsMax).map((row) => {
      const { traffic } = row;
      return html`<tr><th scope="row">${nameOf(row)}</th>
        <td>${iopsText(traffic.readsPerSecond + traffic.writesPerSecond)}</td>
        <td>${megabytes(traffic.readBytesPerSecond)}</td>
        <td>${megabytes(traffic.writeBytesPerSecond)}</td>
        <td>${milliseconds(traffic.responseMs)}</td></tr>`;
    })}</tbody>
  </table>
  ${moreCount > 0 && html`<p class="soft pad">And ${counted(moreCount, `quieter ${head.toLowerCase()}`)}.</p>`}`;
}
