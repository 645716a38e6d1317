import { useState } from "preact/hooks";
import type { Mirror } from "../../../api/resources/mirror-resources.ts";
import { change } from "../cluster/api.ts";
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
  const [disconnect, setDisconnect] = useState(false);
  const asked = { name, ...(disconnect && { disconnect }) };
  const stopsHosts = verb === "demote" ? role === "primary" : verb !== "delete";
  const [button, text, act] = (
    {
      failover: [
        "Fail over",
        `${site} stops serving its hosts and sends all that is left. Then this site serves hosts. No write is lost.`,
        change("POST /v1/mirrors/{name}/failover", asked),
      ],
      force: [
        "Force failover",
        `This loses ${atRisk}. ${site} may still serve its hosts: stop them, and demote that site when it is back.`,
        change("POST /v1/mirrors/{name}/failover", { ...asked, force: true }),
      ],
      demote: [
        "Demote",
        role === "secondary"
          ? "This cancels the planned failover. This site stays the secondary."
          : `Hosts lose these volumes here, and this site follows ${site}. A snapshot keeps what the volumes hold now.`,
        change("POST /v1/mirrors/{name}/demote", asked),
      ],
      delete: [
        "Delete",
        "Nothing is mirrored any more. Both sites keep their volumes, except copies that were never complete.",
        change("POST /v1/mirrors/{name}/delete", { name, force: isAlone }),
      ],
    } as const
  )[verb];
  const onDone = ({ cancellation }: { cancellation?: string }) => {
    say(cancellation ?? `${button} ${name}: begun`);
    onClose();
  };
  return html`<${Confirm} title=${`${button} ${name}?`} verb=${button} mustType=${name} act=${act}
    onDone=${onDone} onClose=${onClose}><p>${text}</p>
    ${verb === "failover" && html`<input type="hidden" name="force" data-label="Force a failover" />`}
    ${
      stopsHosts &&
      html`<label class="check"><input type="checkbox" name="disconnect" onChange=${() => setDisconnect(!disconnect)} />
        <span>Even if hosts still use the volumes: they get errors</span></label>`
    }
    ${
      verb === "delete" &&
      html`<label class="check"><input type="checkbox" name="force" data-label="At this site alone"
        onChange=${() => setAlone(!isAlone)} />
        <span>At this site alone, because ${site} cannot be reached</span></label>`
    }
  <//>`;
}
