import type { Overview } from "../../../api/resources/cluster-resources.ts";
import { CodeBlock } from "../parts/code-block.ts";
import { html } from "../parts/html.ts";
import { icon } from "../parts/icon.ts";
import { type SizeInput, sizeBytesOf, sizeInput } from "../parts/size-field.ts";
import { usualKeep } from "../snapshots/keep-rules.ts";
import { sizeText } from "../text/size.ts";
import type { ClassName } from "./class-choice.ts";
import type { ColdData } from "./cold-data.ts";
import { protectionOf } from "./protection.ts";

export interface VolumeInput extends ColdData {
  readonly name: string;
  readonly project?: string | undefined;
  readonly size: SizeInput;
  readonly deviceClass?: ClassName;
  readonly encrypt: boolean;
  /** Whether the volume gets the default snapshot schedule. */
  readonly snapshots: boolean;
}

/** Summarizes the volume that the form would create, and shows the equivalent command. */
export function whatYouGet(input: VolumeInput, { space, failuresMax }: Overview) {
  const { size, copies, code } = input;
  const [k = 1, m = copies - 1] = code?.split("+").map(Number) ?? [];
  const bytes = sizeBytesOf(size) ?? 0;
  const facts = [
    ["Your hosts see", sizeText(bytes)],
    [
      "On the bricks",
      `0 now, ${sizeText((bytes * (k + m)) / k)} when full${code ? " and cold" : ""}`,
    ],
    ["Free space", sizeText(space.freeBytes)],
    ["Keeps running if", protectionOf(copies, failuresMax)],
  ];
  return html`<div class="stack">
    <section class="panel"><header><h2>What you get</h2></header>
      <dl class="facts">${facts.map(([term, fact]) => html`<div><dt>${term}</dt><dd>${fact}</dd></div>`)}</dl>
    </section>
    <details class="command"><summary>${icon("right")}As a command</summary>
      <${CodeBlock} text=${commandOf(input)} label="Command that creates this volume" />
    </details>
  </div>`;
}

function commandOf(input: VolumeInput): string {
  const { name, project, size, copies, code, compress, encrypt, snapshots } = input;
  const protection = code ? `--code ${code}` : copies !== 2 && `--copies ${copies}`;
  const options = [protection, compress && "--compress", encrypt && "--encrypt"].filter(Boolean);
  if ((input.deviceClass ?? "none") !== "none") options.push(`--device-class ${input.deviceClass}`);
  const exact = sizeInput(sizeBytesOf(size) ?? 0);
  const words = ["endisk volume create", name || "NAME", `--size ${exact.text}${exact.unit}`];
  const create = [...words, ...options, ...(project ? ["--project", project] : [])].join(" ");
  if (!snapshots) return create;
  const keep = Object.entries(usualKeep).map(([period, count]) => `${period}=${count}`);
  return `${create}\nendisk snapshot schedule --volume ${name || "NAME"} --keep ${keep.join()}`;
}
