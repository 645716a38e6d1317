import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { AdminFault } from "../../../api/api.ts";
import { capital, sentence } from "../text/words.ts";
import { html } from "./html.ts";
import { notice, withCode } from "./notice.ts";

/**
 * The API speaks of its fields, as "iopsMax", and of the command line's options, as "--force". A
 * form knows neither. So a control has the field as its `name`, or the option as its `data-option`,
 * and a refusal is shown with the control's label in their place.
 */

/** Returns the label of the form's control for a field or an option, if it has one. */
type LabelOf = (name: string) => string | undefined;

/** The words of a field's name, as "Accept loss". */
export function fieldWords(field: string): string {
  return capital(field.replace(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`));
}

export function refusalText(fault: AdminFault, labelOf: LabelOf): string {
  const { message, wrongValues, switches = [] } = fault;
  if (wrongValues !== undefined) {
    const texts = wrongValues.map(({ field, text }) => {
      const names = field.split(".").filter((part) => !/^\d*$/.test(part));
      const label = names.map(labelOf).findLast(Boolean) ?? fieldWords(names.at(-1) ?? "the form");
      return sentence(`${label}${/^[a-z]/.test(text) ? "" : ":"} ${text}`);
    });
    return texts.join(" ");
  }
  // A command in backticks stays as it is.
  const text = message.replace(/`[^`]*`|(?<![\w-])--(no-)?([a-z][a-z-]*)/g, (whole, no, option) => {
    if (option === undefined) return whole;
    const field = option.replace(/-(\w)/g, (_dash: string, letter: string) => letter.toUpperCase());
    const label = labelOf(field) ?? (switches.includes(field) ? fieldWords(field) : undefined);
    return label === undefined ? `\`${whole}\`` : `“${label}”${no ? " off" : ""}`;
  });
  return sentence(text);
}

/** A control's label, without the explanation that may follow a colon or be in small print. */
export function labelIn(form: HTMLFormElement | null, name: string): string | undefined {
  const quoted = CSS.escape(name);
  const control = form?.querySelector<HTMLInputElement>(
    `[name="${quoted}"], [data-option="${quoted}"]`,
  );
  const label = control?.labels?.[0];
  const text = label && document.createTreeWalker(label, NodeFilter.SHOW_TEXT).nextNode();
  return (control?.dataset.label ?? text?.textContent)?.split(":")[0]?.trim();
}

/** Shows why an API call failed. Screen readers announce it at once. */
export function refusalNotice(refusal: AdminFault | null) {
  return html`<${Refusal} refusal=${refusal} />`;
}

function Refusal({ refusal }: { refusal: AdminFault | null }) {
  const box = useRef<HTMLDivElement>(null);
  const [text, setText] = useState("");
  useLayoutEffect(() => {
    const form = box.current!.closest("form");
    setText(refusal === null ? "" : refusalText(refusal, (name) => labelIn(form, name)));
  }, [refusal]);
  return html`<div role="alert" ref=${box}>${text !== "" && notice("critical", withCode(text))}</div>`;
}
