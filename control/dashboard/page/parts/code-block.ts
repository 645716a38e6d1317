import { useEffect, useRef, useState } from "preact/hooks";
import { html } from "./html.ts";
import { icon } from "./icon.ts";

interface CodeBlockProps {
  readonly text: string;
  /** The label for screen readers, such as "Command for Linux". */
  readonly label: string;
  /** A substring that is highlighted as a secret. */
  readonly secret?: string | undefined;
}

const thankedMs = 2_000;

/** A block of text with a Copy button. */
export function CodeBlock({ text, label, secret }: CodeBlockProps) {
  const pre = useRef<HTMLPreElement>(null);
  const [isCopied, setCopied] = useState(false);
  useEffect(() => {
    if (!isCopied) return;
    const timer = window.setTimeout(() => setCopied(false), thankedMs);
    return () => clearTimeout(timer);
  }, [isCopied]);
  const parts = secret === undefined ? [text] : text.split(secret);
  return html`<div class="code-block">
    <pre ref=${pre} tabindex="0" role="region" aria-label=${label}
      >${parts.map((part, at) => [at > 0 && html`<mark>${secret}</mark>`, part])}</pre>
    <button type="button" class="button quiet small" aria-label=${`Copy: ${label}`}
      onClick=${async () => setCopied(await copy(text, pre.current!))}>
      ${icon(isCopied ? "check" : "copy")}<span aria-live="polite">${isCopied ? "Copied" : "Copy"}</span>
    </button>
  </div>`;
}

/** Buttons that save a text as a file, or print it alone. */
export function saveButtons(text: string, fileName: string) {
  const download = () => {
    const href = `data:text/plain;charset=utf-8,${encodeURIComponent(text)}`;
    Object.assign(document.createElement("a"), { href, download: fileName }).click();
  };
  const printAlone = () => {
    const sheet = Object.assign(document.createElement("pre"), { id: "sheet", textContent: text });
    document.getElementById(sheet.id)?.remove();
    document.body.append(sheet);
    addEventListener("afterprint", () => sheet.remove(), { once: true });
    print();
  };
  return html`<button type="button" class="button" onClick=${download}>Download</button>
    <button type="button" class="button" onClick=${printAlone}>Print</button>`;
}

/** The clipboard API works only on secure pages. Elsewhere this selects and copies the text. */
async function copy(text: string, shown: HTMLElement): Promise<boolean> {
  try {
    await navigator.clipboard.writeText(text);
    return true;
  } catch {
    getSelection()?.selectAllChildren(shown);
    return document.execCommand("copy");
  }
}
