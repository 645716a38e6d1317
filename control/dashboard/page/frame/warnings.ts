import { useEffect, useState } from "preact/hooks";
import { onWarning } from "../cluster/api.ts";
import { html } from "../parts/html.ts";
import { notice } from "../parts/notice.ts";
import { sentence } from "../text/words.ts";

/** Shows the protection that the user's changes have ended, until the user dismisses it. */
export function Warnings() {
  const [texts, setTexts] = useState<readonly string[]>([]);
  useEffect(() => onWarning((text) => setTexts((shown) => [...new Set([...shown, text])])), []);
  if (texts.length === 0) return null;
  return html`<div class="warnings" aria-live="assertive">${notice(
    "warning",
    html`${texts.map((text) => html`<p>${sentence(text)}</p>`)}
      <button class="button small" onClick=${() => setTexts([])}>Dismiss</button>`,
  )}</div>`;
}
