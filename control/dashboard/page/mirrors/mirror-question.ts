import { useState } from "preact/hooks";
import type { Mirror } from "../../../api/resources/mirror-resources.ts";
import { api } from "../cluster/api.ts";
import { usePage } from "../frame/page-context.ts";
import { Confirm } from "../parts/dialog.ts";
import { html } from "../parts/html.ts";

export type MirrorVerb = "failover" | "force" | "demote" | "delete";

/** Says what a verb will do to a mirror, and begins it. The mirror's row shows the progress. */
export function MirrorQuestion(props: { mirror: Mirror; verb: MirrorVerb; onClose: () => void }) {
  const { mirror, verb, onClose } = props;
  const { name, role, site } = mirror;
  const atRisk = role === "fenced" ? `whatever ${site} has written as the primary` : mirror.atRisk;
  const { say } = usePage();
  const [isAlone, setAlone] = useState(false);
  const [button, text, act] = (
    {
      failover: [
        "Fail over",
        `${site} stops serving its hosts and sends all that is left. Then this site serves hosts. No write is lost.`,
        () => api("POST /v1/mirrors/{name}/failover", { name }),
      ],
      force: [
        "Force failover",
        `This loses ${atRisk}. ${site} may still serve its hosts: stop them, and demote that site when it is back.`,
        () => api("POST /v1/mirrors/{name}/failover", { name, force: true }),
      ],
      demote: [
        "Demote",
        role === "secondary"
          ? "This cancels the planned failover. This site stays the secondary."
          : `Hosts lose these volumes here, and this site follows ${site}. A snapshot keeps what the volumes hold now.`,
        () => api("POST /v1/mirrors/{name}/demote", { name }),
      ],
      delete: [
        "Delete",
        "Nothing is mirrored any more. Both sites keep their volumes.",
        () => api("POST /v1/mirrors/{name}/delete", { name, force: isAlone }),
      ],
    } as const
  )[verb];
  const onDone = () => {
    say(`${button} ${name}: begun`);
    onClose();
  };
  return html`<${Confirm} title=${`${button} ${name}?`} verb=${button} mustType=${name} act=${act}
    onDone=${onDone} onClose=${onClose}><p>${text}</p>
    ${
      verb === "delete" &&
      html`<label class="check"><input type="checkbox" onChange=${() => setAlone(!isAlone)} />
        <span>At this site alone, because ${site} cannot be reached</span></label>`
    }
  <//>`;
}
