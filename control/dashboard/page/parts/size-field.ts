import { useId } from "preact/hooks";
import { readSize } from "../../../input/read-size.ts";
import { bytesOf, type SizeUnit } from "../text/size.ts";
import { html, typed } from "./html.ts";
import { faultParts, sizesIn, typedText } from "./number-field.ts";

/** The content of a size field. */
export interface SizeInput {
  readonly text: string;
  readonly unit: SizeUnit;
}

const offered: readonly SizeUnit[] = ["MiB", "GiB", "TiB"];
/** Typed sizes are rounded up to this step, because a volume's size is a multiple of 1 MiB. */
const stepBytes = 1024 ** 2;

export function sizeInput(bytes: number): SizeInput {
  const unit = offered.findLast((unit) => bytes % bytesOf(unit) === 0) ?? "MiB";
  return { text: typedText(bytes, sizesIn(bytesOf(unit))), unit };
}

/** Converts the field's content to bytes. Null if the text is not a size. */
export function sizeBytesOf({ text, unit }: SizeInput): number | null {
  const { value } = readSize(text, bytesOf(unit));
  return value === undefined ? null : Math.ceil(value / stepBytes) * stepBytes;
}

interface SizeFieldProps {
  readonly input: SizeInput;
  readonly onInput: (input: SizeInput) => void;
  readonly hint?: string;
}

export function SizeField({ input, onInput, hint }: SizeFieldProps) {
  const id = useId();
  const { attributes, line } = faultParts(
    input.text,
    readSize(input.text, bytesOf(input.unit)).fault,
  );
  // A unit in the text counts, so the list must not show another one.
  const hasUnit = /[a-z]/i.test(input.text);
  return html`<div>
    <label for=${id}>Size</label>
    <div class="joined">
      <input id=${id} name="sizeBytes" class="field" required value=${input.text} ...${attributes}
        onInput=${(event: Event) => onInput({ ...input, text: typed(event) })} />
      <select class="field" aria-label="Unit" disabled=${hasUnit}
        onChange=${(event: Event) => onInput({ ...input, unit: typed(event) as SizeUnit })}>
        ${hasUnit ? html`<option>–</option>` : offered.map((unit) => html`<option key=${unit} selected=${unit === input.unit}>${unit}</option>`)}
      </select>
    </div>
    ${line || (hint !== undefined && html`<p class="hint">${hint}</p>`)}
  </div>`;
}
