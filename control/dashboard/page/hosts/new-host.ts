import { useId } from "preact/hooks";
import { type Change, change } from "../cluster/api.ts";
import { type HostSystem, hostSystems, type NewHost } from "../frame/page-context.ts";
import { html, typed } from "../parts/html.ts";
import { notice } from "../parts/notice.ts";

/** The form fields for a new host. */
export interface HostInput {
  readonly user: string;
  readonly name: string;
  readonly system: HostSystem;
  readonly project?: string | undefined;
}

export const emptyHost: HostInput = { user: "", name: "", system: "Linux" };

/** Where the user finds the host's iSCSI name on each system. */
const nameHints: Readonly<Record<HostSystem, string>> = {
  Linux: "In /etc/iscsi/initiatorname.iscsi",
  Windows: "In iSCSI Initiator, under Configuration",
  ESXi: "In Storage Adapters, at the iSCSI adapter",
  QEMU: "Any name that you choose: QEMU gets it with the command",
  Other: "In the settings of its iSCSI initiator",
};

/** Only Linux supports a stronger CHAP hash than MD5. */
export const knowsOnlyMd5 = (system: HostSystem) => system !== "Linux";

/** The new host's iSCSI name and credentials, for a request that adds it. */
export function hostFields({ name, user, system }: HostInput) {
  const weakest = knowsOnlyMd5(system) ? "md5" : "sha256";
  // iSCSI names are case-insensitive, and the cluster keeps them in lower case.
  return {
    name: name.trim().toLowerCase(),
    chap: { user: user.trim() || undefined, weakest },
  } as const;
}

/** The host as the cluster has added it, with the CHAP secret from the reply. */
export function addedHost(input: HostInput, secret: string): NewHost {
  const { name, chap } = hostFields(input);
  return { name, user: chap.user ?? name, secret, system: input.system };
}

/** The call that adds the host. Its reply has the CHAP secret that the cluster has generated. */
export function hostAddition(input: HostInput, replace: boolean): Change {
  return change("POST /v1/hosts", { ...hostFields(input), replace, project: input.project });
}

export function md5Text(system: HostSystem): string {
  const who = system === "Other" ? "Many systems support" : `${system} supports`;
  return `${who} only MD5 for CHAP, so END accepts it from this host. Use a separate network.`;
}

interface HostFieldsProps {
  readonly input: HostInput;
  /** The field of the call that takes the iSCSI name. */
  readonly nameField: string;
  readonly onInput: (input: HostInput) => void;
}

export function HostFields({ input, nameField, onInput }: HostFieldsProps) {
  const id = useId();
  return html`<div class="stack">
    <fieldset><legend>Its system</legend>${systemChoice(input.system, (system) => onInput({ ...input, system }))}</fieldset>
    <div class="two">
      <div><label for=${`${id}-user`}>Its name</label>
        <input id=${`${id}-user`} name="user" class="field" autocomplete="off" spellcheck=${false} required
          placeholder="web1" pattern="[!-~]+" title="No spaces" value=${input.user}
          onInput=${(event: Event) => onInput({ ...input, user: typed(event) })} />
        <p class="hint">You will see this name here.</p></div>
      <div><label for=${`${id}-name`}>Its iSCSI name</label>
        <input id=${`${id}-name`} name=${nameField} class="field" autocomplete="off" spellcheck=${false} required
          placeholder="iqn.1993-08.org.debian:01:4f2a" value=${input.name}
          onInput=${(event: Event) => onInput({ ...input, name: typed(event) })} />
        <p class="hint">${nameHints[input.system]}</p></div>
    </div>
    ${knowsOnlyMd5(input.system) && notice("plain", md5Text(input.system))}
  </div>`;
}

/** A row of toggle buttons for the host's operating system. */
export function systemChoice(chosen: HostSystem, choose: (system: HostSystem) => void) {
  return html`<div class="choice" role="group" aria-label="System of the host">
    ${hostSystems.map(
      (system) => html`<button type="button" aria-pressed=${system === chosen}
        onClick=${() => choose(system)}>${system}</button>`,
    )}
  </div>`;
}
