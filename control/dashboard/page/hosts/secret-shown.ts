import type { NewHost } from "../frame/page-context.ts";
import { CodeBlock } from "../parts/code-block.ts";
import { html } from "../parts/html.ts";
import { notice } from "../parts/notice.ts";

/** Shows a new CHAP secret, which cannot be retrieved later. */
export function secretShown({ user, secret }: NewHost, onClose: () => void) {
  return html`<div class="stack">
    ${notice("warning", html`<b>This secret is shown only now.</b> Put it into the host's iSCSI settings.`)}
    <div><p>CHAP user</p><${CodeBlock} text=${user} label="CHAP user" /></div>
    <div><p>CHAP secret</p><${CodeBlock} text=${secret} label="CHAP secret" secret=${secret} /></div>
    <div class="actions"><button type="button" class="button main" onClick=${onClose}>Done</button></div>
  </div>`;
}
