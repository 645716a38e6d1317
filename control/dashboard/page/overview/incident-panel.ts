import type { Job, Problem } from "../../../api/resources/cluster-resources.ts";
import { subjectPath } from "../frame/places.ts";
import { gauge } from "../parts/gauge.ts";
import { html } from "../parts/html.ts";
import { icon } from "../parts/icon.ts";
import { withCode } from "../parts/notice.ts";
import { clockText, sinceText, spanText } from "../text/date-time.ts";
import { megabytes, partText } from "../text/size.ts";
import { capital, sentence } from "../text/words.ts";
import type { Incident } from "./incidents.ts";

const resolved = { advice: "nothing", doing: "nothing more: the problem is over" };

/** Shows one incident. A resolved one (`isOver`) keeps its story, but not its advice. */
export function incidentPanel({ problem, job, events }: Incident, now: Date, isOver: boolean) {
  const { severity, subject, what, since, effects } = problem;
  const { advice, doing } = isOver ? resolved : problem;
  const path = subjectPath(subject);
  const begun = since === undefined ? "" : `Since ${sinceText(new Date(since), now)}`;
  return html`<section class=${`panel incident ${isOver ? "over" : severity}`} aria-label=${sentence(what)}>
    ${
      job === null || isOver
        ? html`<header><h2>${withCode(sentence(what))}</h2>
            <span class="end">${isOver ? "Resolved" : begun}</span></header>`
        : repairProgress(job, now)
    }
    <div class="three">
      <div><h3>What you should do</h3><p>${withCode(sentence(advice))}</p>
        ${path !== null && html`<p><a class="link" href=${path}>Show ${subject}</a></p>`}</div>
      <div><h3>What END does</h3><p>${withCode(sentence(doing))}</p></div>
      <div><h3>What happened</h3>
        <ol class="story">
          ${events.map(
            ({ at, text }) =>
              html`<li><time>${at !== undefined && clockText(new Date(at))}</time>${capital(text)}</li>`,
          )}
          ${events.length === 0 && html`<li><time>${since !== undefined && clockText(new Date(since))}</time>${capital(what)}</li>`}
        </ol>
        ${
          effects.length > 0 &&
          html`<h3>Effects</h3>
            <ul class="story">${effects.map(({ what: text }) => html`<li class="whole">${capital(text)}</li>`)}</ul>`
        }</div>
    </div>
  </section>`;
}

function repairProgress(job: Job, now: Date) {
  const { doneBytes, totalBytes, bytesPerSecond, leftSeconds, what, waitsFor } = job;
  const end = leftSeconds === undefined ? null : new Date(now.getTime() + leftSeconds * 1000);
  const hasBytes = doneBytes !== undefined && totalBytes !== undefined;
  return html`<header class="progress">
    <h2>${hasBytes ? `${partText(doneBytes, totalBytes)} copied` : withCode(sentence(what))}</h2>
    ${bytesPerSecond !== undefined && html`<span>${megabytes(bytesPerSecond)} MB/s</span>`}
    ${end !== null && html`<span class="end">Done about ${clockText(end)}, in ${spanText(leftSeconds!)}</span>`}
    ${waitsFor !== undefined && html`<span class="end">${withCode(sentence(waitsFor))}</span>`}
    ${hasBytes && gauge(doneBytes, totalBytes)}
  </header>`;
}

/** Lists the problems of severity "info", which need no action. */
export function worthKnowing(problems: readonly Problem[]) {
  const notes = problems.filter(({ severity }) => severity === "info");
  if (notes.length === 0) return null;
  return html`<section class="panel"><header><h2>Worth knowing</h2></header>
    <ul class="feed">${notes.map(
      ({ what, advice }) =>
        html`<li>${icon("info")}<span>${withCode(sentence(what))}</span><small>${withCode(sentence(advice))}</small></li>`,
    )}</ul></section>`;
}
