import { useState } from "preact/hooks";
import type { Host } from "../../../api/resources/cluster-resources.ts";
import type { NewHost } from "../frame/page-context.ts";
import { Confirm, Dialog } from "../parts/dialog.ts";
import { html } from "../parts/html.ts";
import { hostTitle } from "./host-name.ts";
import { addHost } from "./new-host.ts";
import { secretShown } from "./secret-shown.ts";

/** Replaces the CHAP secret of a host. */
export function NewSecret({ host, onClose }: { host: Host; onClose: () => void }) {
  const [made, setMade] = useState<NewHost | null>(null);
  const { name, chapUser = "", weakest, project } = host;
  const system = weakest === "md5" ? "Other" : "Linux";
  const title = `New secret for ${hostTitle(host)}`;
  if (made !== null) {
    return html`<${Dialog} title=${title} onClose=${onClose}>${secretShown(made, onClose)}<//>`;
  }
  return html`<${Confirm} title=${title} verb="Create secret" isDanger=${false}
    act=${() => addHost({ name, user: chapUser, system, project }, true)} onDone=${setMade} onClose=${onClose}>
    <p>The old secret stops working at once. Existing sessions continue; the next login needs the new secret.</p>
  <//>`;
}
