import { percent } from "../text/size.ts";
import { html } from "./html.ts";

/** A progress bar. Screen readers skip it, because the text beside it has the same numbers. */
export function gauge(part: number, whole: number, tone = "") {
  const width = { width: `${percent(part, whole).toFixed(1)}%` };
  return html`<span class=${`gauge ${tone}`} aria-hidden="true"><i style=${width}></i></span>`;
}
