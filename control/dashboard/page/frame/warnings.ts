import { useEffect, useState } from "preact/hooks";
import { onLosses, onWarning } from "../cluster/api.ts";
import { Dialog } from "../parts/dialog.ts";
import { html } from "../parts/html.ts";
import { lossesNotice, notice, withCode } from "../parts/notice.ts";
import { sentence } from "../text/words.ts";

interface Question {
  readonly losses: readonly string[];
  readonly resolve: (mayGoOn: boolean) => void;
}

/** Asks before a change deletes or replaces what its own form has not shown. */
export function LossQuestion() {
  const [[question], setQuestions] = useState<readonly Question[]>([]);
  useEffect(() => {
    onLosses(
      (losses) => new Promise((resolve) => setQuestions((all) => [...all, { losses, resolve }])),
    );
  }, []);
  if (question === undefined) return null;
  const answer = (mayGoOn: boolean) => {
    setQuestions((all) => all.filter((other) => other !== question));
    question.resolve(mayGoOn);
  };
  return html`<${Dialog} key=${question} title="Delete or replace this?" onClose=${() => answer(false)}>
    ${lossesNotice(question.losses)}
    <div class="actions">
      <button class="button" onClick=${() => answer(false)}>Go back</button>
      <button class="button danger" onClick=${() => answer(true)}>Go on</button>
    </div>
  <//>`;
}

/** Shows the protection that the user's changes have ended, until the user dismisses it. */
export function Warnings() {
  const [texts, setTexts] = useState<readonly string[]>([]);
  useEffect(() => onWarning((text) => setTexts((shown) => [...new Set([...shown, text])])), []);
  if (texts.length === 0) return null;
  return html`<div class="warnings" aria-live="assertive">${notice(
    "warning",
    html`${texts.map((text) => html`<p>${withCode(sentence(text))}</p>`)}
      <button class="button small" onClick=${() => setTexts([])}>Dismiss</button>`,
  )}</div>`;
}
