import { useState } from "preact/hooks";
import { Dialog } from "../parts/dialog.ts";
import { html } from "../parts/html.ts";
import { shortcutTexts, singleKeys } from "./shortcuts.ts";

export function ShortcutHelp({ onClose }: { onClose: () => void }) {
  const [areOn, setOn] = useState(singleKeys.areOn());
  const onChange = () => {
    singleKeys.set(!areOn);
    setOn(!areOn);
  };
  return html`<${Dialog} title="Keyboard shortcuts" onClose=${onClose}>
    <dl class="facts keys">
      ${shortcutTexts.map(
        ([keys, does]) => html`<div><dt>${does}</dt>
          <dd>${keys.split(" ").map((key) => html`<kbd>${key}</kbd>`)}</dd></div>`,
      )}
      <div><dt>The same as /, always</dt><dd><kbd>Ctrl</kbd><kbd>K</kbd></dd></div>
    </dl>
    <label class="check"><input type="checkbox" checked=${areOn} onChange=${onChange} />
      <span>Use single keys</span></label>
    <div class="actions"><button class="button" onClick=${onClose}>Close</button></div>
  <//>`;
}
