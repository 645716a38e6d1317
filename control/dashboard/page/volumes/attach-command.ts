import { useState } from "preact/hooks";
import type { ReplyOf } from "../../../api/client/api-call.ts";
import { api } from "../cluster/api.ts";
import { usePage } from "../frame/page-context.ts";
import { CodeBlock } from "../parts/code-block.ts";
import { useChange } from "../parts/dialog.ts";
import { html } from "../parts/html.ts";
import { refusalNotice } from "../parts/refusal.ts";
import { spanText } from "../text/date-time.ts";

type Made = ReplyOf<"POST /v1/volumes/{name}/attach-tokens">;

/** Shows `endisk attach`, and makes the token that it asks for. `from` is a brick's API address. */
export function AttachCommand({ name, from }: { name: string; from: string }) {
  const { mayChange } = usePage();
  const [made, setMade] = useState<Made | null>(null);
  const { isBusy, refusal, carryOut } = useChange();
  const makeToken = async () =>
    setMade(await carryOut(api("POST /v1/volumes/{name}/attach-tokens", { name })));
  return html`<ol class="steps">
    <li><p>On a host with END's package, open-iscsi and multipath-tools:</p>
      <${CodeBlock} text=${`sudo endisk attach ${name} --from ${from}`} label="Command that attaches the volume" /></li>
    <li><p>It asks for a token, which gives that one host access to this volume.</p>
      ${refusalNotice(refusal)}
      ${
        made === null
          ? html`<button class="button main" disabled=${isBusy || !mayChange} onClick=${makeToken}>Make a token</button>`
          : html`<${CodeBlock} text=${made.token} label="Attach token" secret=${made.token} />
            <p class="hint">It is shown only now, works once, and expires in ${spanText(made.minutes * 60)}.</p>`
      }</li>
    <li><p>The command names the disk, and prints its line for /etc/fstab.</p></li>
  </ol>`;
}
