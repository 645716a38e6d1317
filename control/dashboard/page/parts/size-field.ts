import { useId } from "preact/hooks";
import { bytesOf, type SizeUnit } from "../text/size.ts";
import { html, typed } from "./html.ts";

/** The content of a size field. */
export interface SizeInput {
  readonly text: string;
  readonly unit: SizeUnit;
}

const offered: readonly SizeUnit[] = ["GiB", "TiB"];
/** Typed sizes are rounded up to this step, because a volume's size is a multiple of 1 MiB. */
const stepBytes = 1024 ** 2;

export function sizeInput(bytes: number): SizeInput {
  const unit = bytes % bytesOf("TiB") === 0 ? "TiB" : "GiB";
  return { text: String(bytes / bytesOf(unit)), unit };
}

/** Converts the field's content to bytes. Null if the text is not a positive number. */
export function sizeBytesOf({ text, unit }: SizeInput): number | null {
  const value = Number(text.trim().replace(",", "."));
  if (text.trim() === "" || !Number.isFinite(value) || value <= 0) return null;
  return Math.ceil((value * bytesOf(unit)) / stepBytes) * stepBytes;
}

interface SizeFieldProps {
  readonly input: SizeInput;
  readonly onInput: (input: SizeInput) => void;
  readonly hint?: string;
}

export function SizeField({ input, onInput, hint }: SizeFieldProps) {
  const id = useId();
  return html`<div>
    <label for=${id}>Size</label>
    <div class="joined">
      <input id=${id} class="field" inputmode="decimal" autocomplete="off" required
        pattern="[0-9]+([.,][0-9]+)?" title="A number, such as 1.5"
        aria-invalid=${input.text !== "" && sizeBytesOf(input) === null} value=${input.text}
        onInput=${(event: Event) => onInput({ ...input, text: typed(event) })} />
      <select class="field" aria-label="Unit"
        onChange=${(event: Event) => onInput({ ...input, unit: typed(event) as SizeUnit })}>
        ${offered.map((unit) => html`<option selected=${unit === input.unit}>${unit}</option>`)}
      </select>
    </div>
    ${hint !== undefined && html`<p class="hint">${hint}</p>`}
  </div>`;
}
