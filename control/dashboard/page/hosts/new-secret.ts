import { useState } from "preact/hooks";
import type { Host } from "../../../api/resources/cluster-resources.ts";
import type { NewHost } from "../frame/page-context.ts";
import { Dialog, useChange } from "../parts/dialog.ts";
import { html } from "../parts/html.ts";
import { refusalNotice } from "../parts/notice.ts";
import { hostTitle } from "./host-name.ts";
import { addHost } from "./new-host.ts";
import { secretShown } from "./secret-shown.ts";

/** Replaces the CHAP secret of a host. */
export function NewSecret({ host, onClose }: { host: Host; onClose: () => void }) {
  const [made, setMade] = useState<NewHost | null>(null);
  const { isBusy, refusal, carryOut } = useChange();
  const { name, chapUser = "", weakest, project } = host;
  const make = () => {
    const system = weakest === "md5" ? "Other" : "Linux";
    return carryOut(addHost({ name, user: chapUser, system, project }, true)).then(setMade);
  };
  return html`<${Dialog} title=${`New secret for ${hostTitle(host)}`} onClose=${onClose}>
    ${
      made !== null
        ? secretShown(made, onClose)
        : html`<div class="stack">
            <p>The old secret stops working at once. Existing sessions continue; the next login needs the new secret.</p>
            ${refusalNotice(refusal)}
            <div class="actions">
              <button class="button" onClick=${onClose}>Cancel</button>
              <button class="button main" disabled=${isBusy} onClick=${make}>Create secret</button>
            </div>
          </div>`
    }
  <//>`;
}
