import { useId, useState } from "preact/hooks";
import { type Reading, readMultiple, readNumber } from "../../../input/read-number.ts";
import { readRate, readSize } from "../../../input/read-size.ts";
import { html, typed } from "./html.ts";

/**
 * A browser's own number field drops what it does not understand, so that "1,000" may become 1.
 * These fields are text, which the command line's readers read. What they refuse cannot be sent.
 */

/** How a field's text becomes the API's number. `unit` is what a bare 1 stands for. */
export interface Measure {
  readonly unit: number;
  read(text: string): Reading<number>;
}

export const plainNumber: Measure = { unit: 1, read: readNumber };

export function multiples(unit: number): Measure {
  const read = (text: string) => {
    const { value, fault } = readMultiple(text, unit, "is not a number");
    return fault === undefined ? { value: Math.round(value) } : { fault };
  };
  return { unit, read };
}

const withZero = (read: typeof readSize) => (unit: number) => ({
  unit,
  read: (text: string) => (text.trim() === "0" ? { value: 0 } : read(text, unit)),
});
export const sizesIn = withZero(readSize);
export const ratesIn = withZero(readRate);

/** The shortest text that reads as `value`: 53687091 bytes are "0.05" GiB. */
export function typedText(value: number, { unit, read }: Measure): string {
  const texts = Array.from({ length: 16 }, (_, digits) => (value / unit).toFixed(digits));
  return texts.find((text) => read(text).value === value) ?? String(value / unit);
}

/** The attributes that keep a wrong text from being sent, and the line that says why. */
export function faultParts(text: string, fault: string | undefined) {
  const message = fault === undefined || text.trim() === "" ? "" : `“${text.trim()}” ${fault}.`;
  const ref = (input: HTMLInputElement | null) => input?.setCustomValidity(message);
  return {
    attributes: { ref, "aria-invalid": message !== "", autocomplete: "off", spellcheck: false },
    line: message !== "" && html`<p class="hint problem critical">${message}</p>`,
  };
}

interface NumberFieldProps {
  readonly label: string;
  /** The field of the API's call, and the command line's option if that differs (refusal.ts). */
  readonly name: string;
  readonly option?: string;
  readonly measure: Measure;
  readonly initial: number | undefined;
  readonly placeholder: string;
  /** Gets null for an empty field. */
  readonly onValue: (value: number | null) => void;
}

export function NumberField(props: NumberFieldProps) {
  const { label, name, option, measure, initial, placeholder, onValue } = props;
  const [text, setText] = useState(initial === undefined ? "" : typedText(initial, measure));
  const id = useId();
  const { attributes, line } = faultParts(text, measure.read(text).fault);
  const onInput = (event: Event) => {
    setText(typed(event));
    onValue(measure.read(typed(event)).value ?? null);
  };
  return html`<div><label for=${id}>${label}</label>
    <input id=${id} name=${name} data-option=${option} class="field" placeholder=${placeholder}
      value=${text} onInput=${onInput} ...${attributes} />${line}</div>`;
}
