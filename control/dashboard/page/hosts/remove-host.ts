import { change } from "../cluster/api.ts";
import { usePage } from "../frame/page-context.ts";
import { Confirm } from "../parts/dialog.ts";
import { html } from "../parts/html.ts";
import { listed } from "../text/words.ts";
import { shortName } from "./host-name.ts";
import type { HostDialogProps } from "./host-row.ts";

/** Removes a host, with its access to each volume. */
export function RemoveHost({ host, title, onClose }: HostDialogProps) {
  const { say } = usePage();
  const names = host.volumes.map(({ name }) => name);
  const force = host.connected.length > 0;
  const act = change("POST /v1/hosts/{name}/remove", { name: host.name, deny: true, force });
  const onDone = () => {
    say(`${title} is removed`);
    onClose();
  };
  return html`<${Confirm} title=${`Remove ${title}?`} verb="Remove" act=${act}
    ...${force ? { mustType: shortName(host) } : {}} onDone=${onDone} onClose=${onClose}>
    <p>${names.length === 0 ? "It may use no volume." : `It loses access to ${listed(names)} at once.`} No data is deleted.</p>
  <//>`;
}
