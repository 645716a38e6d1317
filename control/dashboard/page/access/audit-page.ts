import { useState } from "preact/hooks";
import type { ShownAuditEntry } from "../../../api/resources/audit-resources.ts";
import { useList } from "../cluster/list.ts";
import { usePage } from "../frame/page-context.ts";
import { useTitle } from "../frame/title.ts";
import { whenLoaded } from "../parts/empty.ts";
import { html, typed } from "../parts/html.ts";
import { icon } from "../parts/icon.ts";
import { momentText } from "../text/date-time.ts";
import { capital, printable } from "../text/words.ts";

const rowsAtOnce = 100;

export function AuditPage() {
  const { now } = usePage();
  /** The id of the last entry of each newer page. */
  const [trail, setTrail] = useState<readonly string[]>([]);
  const [find, setFind] = useState("");
  const query = { newestFirst: true, limit: rowsAtOnce, after: trail.at(-1), find };
  // A search may read the whole log, so it begins with Enter, and not with every key.
  const onSearch = (event: Event) => {
    setFind(typed(event));
    setTrail([]);
  };
  const entries = useList("GET /v1/audit", query, 0);
  useTitle("Audit log");
  return html`<div class="page">
    <header class="title"><div><h1>Audit log</h1>
      <p>Sign-ins, changes, reads of snapshots and refusals, the newest
        first. <code>endisk audit --json</code> exports them.</p></div>
      <div class="actions"><input class="field search" type="search" maxlength="200"
        placeholder="Find words, then Enter" aria-label="Find entries" onChange=${onSearch}
        onInput=${(event: Event) => typed(event) === "" && onSearch(event)} /></div>
    </header>
    ${whenLoaded(
      entries,
      (list) => html`<section class="panel">${
        list.length === 0
          ? html`<p class="soft pad" role="status">No entries.</p>`
          : html`<ul class="feed wide audit">${list.map((entry) => entryRow(entry, now))}</ul>`
      }</section>
      <div class="actions">
        ${trail.length > 0 && html`<button class="button" onClick=${() => setTrail(trail.slice(0, -1))}>Newer</button>`}
        ${list.length === rowsAtOnce && html`<button class="button" onClick=${() => setTrail([...trail, list.at(-1)!.id])}>Older</button>`}
      </div>`,
    )}
  </div>`;
}

function entryRow(entry: ShownAuditEntry, now: Date) {
  const { id, at, who = "a stranger", from, text, outcome, count } = entry;
  const notes = [
    momentText(new Date(at), now),
    from !== undefined && `from ${from}`,
    outcome !== "ok" && outcome,
    count !== undefined && `${count} more`,
  ];
  return html`<li key=${id}>${outcome === "ok" ? icon("info", "info") : icon("warning", "warning")}
    <span><b>${capital(who)}:</b> ${printable(text)}</span>
    <small>${notes.filter((note) => note !== false).join(", ")}</small></li>`;
}
