import { useId } from "preact/hooks";
import type { Volume } from "../../../api/resources/cluster-resources.ts";
import { html, typed } from "../parts/html.ts";
import { sizeText } from "../text/size.ts";

export type ClassName = NonNullable<Volume["deviceClass"]> | "none";

const names: Record<ClassName, string> = {
  none: "No preference",
  ssd: "Flash (SSD)",
  hdd: "Spinning disks (HDD)",
};

interface ClassChoiceProps {
  readonly chosen: ClassName;
  readonly choose: (chosen: ClassName) => void;
}

export function ClassChoice({ chosen, choose }: ClassChoiceProps) {
  const id = useId();
  return html`<div><label for=${id}>Device class</label>
    <select id=${id} class="field" onChange=${(event: Event) => choose(typed(event) as ClassName)}>
      ${Object.entries(names).map(
        ([name, text]) => html`<option value=${name} selected=${name === chosen}>${text}</option>`,
      )}
    </select>
    <p class="hint">If that class is full or absent, the data go to the other one.</p></div>`;
}

/** The terms and facts that say which class a volume prefers, and what lies elsewhere. */
export function classFacts({ deviceClass, placement }: Volume): string[][] {
  if (deviceClass === undefined) return [];
  const { space, moving = false, counted = false, otherBytes = 0 } = placement ?? {};
  const why = moving ? ", being moved" : space === "full" ? "; the class is full" : "";
  const stray = counted ? otherBytes > 0 && `${sizeText(otherBytes)}${why}` : "Being counted";
  const elsewhere = space === "absent" ? "All: the cluster lacks the class" : stray;
  return [
    ["Device class", names[deviceClass]],
    ...(elsewhere ? [["On other disks", elsewhere]] : []),
  ];
}
