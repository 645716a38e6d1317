import { useState } from "preact/hooks";
import type { HostSystem, NewHost } from "../frame/page-context.ts";
import { Confirm, Dialog } from "../parts/dialog.ts";
import { html } from "../parts/html.ts";
import { notice } from "../parts/notice.ts";
import type { HostDialogProps } from "./host-row.ts";
import { addedHost, hostAddition, knowsOnlyMd5, md5Text, systemChoice } from "./new-host.ts";
import { secretShown } from "./secret-shown.ts";

/** Replaces the CHAP secret of a host. */
export function NewSecret({ host, title, onClose }: HostDialogProps) {
  const [made, setMade] = useState<NewHost | null>(null);
  const { name, chapUser = "", weakest, project } = host;
  const [system, setSystem] = useState<HostSystem>(weakest === "md5" ? "Other" : "Linux");
  const input = { name, user: chapUser, system, project };
  const onDone = ({ secret }: { secret: string }) => setMade(addedHost(input, secret));
  const heading = `New secret for ${title}`;
  if (made !== null) {
    return html`<${Dialog} title=${heading} onClose=${onClose}>${secretShown(made, onClose)}<//>`;
  }
  return html`<${Confirm} title=${heading} verb="Create secret" isDanger=${false}
    act=${hostAddition(input, true)} onDone=${onDone} onClose=${onClose}>
    <p>The old secret stops working at once. Existing sessions continue; the next login needs the new secret.</p>
    <fieldset><legend>Its system</legend>${systemChoice(system, setSystem)}</fieldset>
    ${knowsOnlyMd5(system) && notice("plain", md5Text(system))}
  <//>`;
}
