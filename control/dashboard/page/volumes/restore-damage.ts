import { useState } from "preact/hooks";
import type { Job } from "../../../api/resources/cluster-resources.ts";
import { change } from "../cluster/api.ts";
import { usePage } from "../frame/page-context.ts";
import { Confirm } from "../parts/dialog.ts";
import { html } from "../parts/html.ts";
import { notice } from "../parts/notice.ts";
import { sizeText } from "../text/size.ts";

interface RestoreDamageProps {
  readonly volume: string;
  readonly damage: NonNullable<Job["damage"]>;
}

/** Says how much of a restore's backup is damaged, and offers to end the restore without it. */
export function RestoreDamage({ volume, damage }: RestoreDamageProps) {
  const { session, mayChange } = usePage();
  const [isAsked, setAsked] = useState(false);
  const close = () => setAsked(false);
  const size = sizeText(damage.ranges.reduce((sum, { lengthBytes }) => sum + lengthBytes, 0));
  const button = html`<button class="button" onClick=${() => setAsked(true)}>Accept loss</button>`;
  const text = html`<b>${size} of its backup are damaged.</b> Hosts wait when they read them. ${mayChange && session.project === undefined && button}`;
  return html`${notice("warning", text)}${
    isAsked &&
    html`<${Confirm} title=${`Give up the damaged parts of ${volume}?`} verb="Give up" mustType=${volume}
      onDone=${close} onClose=${close} act=${change("POST /v1/backups/accept-loss", { volume })}>
      <p>Reads of them will fail until they are overwritten. This includes damage that the restore finds later.</p>
    <//>`
  }`;
}
