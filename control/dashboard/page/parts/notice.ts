import { sentence } from "../text/words.ts";
import { type Children, html } from "./html.ts";
import { type IconName, icon } from "./icon.ts";

export type Tone = "good" | "plain" | "warning" | "critical";

const icons: Readonly<Record<Tone, IconName>> = {
  good: "check",
  plain: "info",
  warning: "warning",
  critical: "warning",
};

export function notice(tone: Tone, children: Children) {
  return html`<div class=${`notice ${tone}`}>${icon(icons[tone])}<div>${children}</div></div>`;
}

/** Lists what a change would delete or replace. */
export function lossesNotice(losses: readonly string[]) {
  const items = losses.map((loss) => html`<li>${withCode(sentence(loss))}</li>`);
  return html`<div class="losses" role="status">
    ${items.length > 0 && notice("warning", html`<b>If you go on:</b><ul>${items}</ul>`)}
  </div>`;
}

export function tag(tone: Tone, text: string, picture?: IconName) {
  return html`<span class=${`tag ${tone}`}>${picture && icon(picture)}${text}</span>`;
}

/** Renders the parts of an API message that are in `backticks` as code. */
export function withCode(text: string): Children {
  return text.split("`").map((part, at) => (at % 2 === 1 ? html`<code>${part}</code>` : part));
}
