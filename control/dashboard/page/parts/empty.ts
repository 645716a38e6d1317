import type { AdminReply } from "../../../api/api.ts";
import { type Children, html } from "./html.ts";
import { refusalNotice } from "./refusal.ts";

/** The panel that replaces an empty list. */
export function emptyPanel(title: string, text: Children, action?: Children) {
  return html`<section class="panel empty">
    ${logo()}
    <h2>${title}</h2>
    <p>${text}</p>
    ${action}
  </section>`;
}

/** Placeholder rows for a list that is loading. */
export function loadingRows(count = 3) {
  // The key stops Preact from reusing this element for the content, which would be a layout shift.
  return html`<div key="loading" class="loading" role="status" aria-label="Loading">
    ${Array.from({ length: count }, () => html`<p><i></i><i></i><i></i></p>`)}
  </div>`;
}

/** Renders an API reply with `show`. Shows a placeholder while loading, or the error on failure. */
export function whenLoaded<Value>(
  answer: AdminReply<Value> | null,
  show: (value: Value) => Children,
): Children {
  if (answer === null) return loadingRows();
  return answer.ok
    ? show(answer.value)
    : html`<div class="pad">${refusalNotice(answer.fault)}</div>`;
}

/** END's logo: a wall with a gap for one more brick. */
export function logo() {
  return html`<svg class="logo" viewBox="0 0 28 28" aria-hidden="true">
    <rect x="2" y="4" width="13" height="5.6" rx="1.2" />
    <rect x="2" y="11.2" width="6.5" height="5.6" rx="1.2" />
    <rect x="10.1" y="11.2" width="15.9" height="5.6" rx="1.2" />
    <rect x="2" y="18.4" width="13" height="5.6" rx="1.2" />
    <rect x="16.6" y="18.4" width="9.4" height="5.6" rx="1.2" />
    <rect class="next" x="17.1" y="4.5" width="8.4" height="4.6" rx="1" />
  </svg>`;
}

/** Stands for a panel that may yet appear. It hides what follows, which that would push down. */
export function pendingPanel() {
  return html`<div key="pending" class="pending-panel"></div>`;
}
