import { useState } from "preact/hooks";
import type { Volume } from "../../../api/resources/cluster-resources.ts";
import { useList } from "../cluster/list.ts";
import { bestPortalOf } from "../cluster/portals.ts";
import { type HostSystem, type NewHost, usePage } from "../frame/page-context.ts";
import { volumePath } from "../frame/places.ts";
import { useTitle } from "../frame/title.ts";
import { hostTitle } from "../hosts/host-name.ts";
import { systemChoice } from "../hosts/new-host.ts";
import { CodeBlock } from "../parts/code-block.ts";
import { whenLoaded } from "../parts/empty.ts";
import { html } from "../parts/html.ts";
import { icon } from "../parts/icon.ts";
import { notice } from "../parts/notice.ts";
import { AttachCommand } from "./attach-command.ts";
import { type Attachment, stepsFor } from "./attach-steps.ts";
import { useVolume } from "./use-volume.ts";

interface AttachPageProps {
  readonly name: string;
  /** Present only just after the host was added, the one time that its secret is known. */
  readonly newHost?: NewHost | undefined;
}

const hiddenSecret = "ITS-SECRET";

/** Shows the commands that attach a volume to a host, and whether the host has connected. */
export function AttachPage({ name, newHost }: AttachPageProps) {
  const { live } = usePage();
  const hosts = useList("GET /v1/hosts", {}, name);
  const found = useVolume(name);
  const [system, setSystem] = useState<HostSystem>(newHost?.system ?? "Linux");
  useTitle(`Attach ${name}`);
  if (found.volume === null) return found.instead;
  const { volume } = found;
  // The commands depend on the host's CHAP credentials, so wait for the hosts.
  if (!hosts?.ok && newHost === undefined) return whenLoaded(hosts, () => null);
  const known = hosts?.ok ? hosts.value : [];
  const allowed = known.find((host) => volume.allowed.some((entry) => entry.host === host.name));
  const hasOwnSecret = allowed?.volumes.some((grant) => grant.name === name && grant.ownSecret);
  const user = hasOwnSecret ? allowed!.name : allowed?.chapUser;
  const proof = newHost ?? (user === undefined ? undefined : { user, secret: hiddenSecret });
  const brick = bestPortalOf(live);
  const attachment: Attachment = {
    volume: name,
    target: volume.target,
    wwn: volume.wwn,
    portal: brick.portalAddress,
    proof,
    host: newHost?.name ?? allowed?.name,
  };
  const title = newHost?.user ?? (allowed && hostTitle(allowed));
  const steps = html`${secretNotice(volume, newHost, proof !== undefined)}
      <ol class="steps">${stepsFor[system](attachment).map(
        ({ text, code }) => html`<li key=${text}><p>${text}</p>
          ${code !== "" && html`<${CodeBlock} text=${code} label=${`${text} (${system})`} secret=${proof?.secret} />`}</li>`,
      )}</ol>`;
  return html`<div class="page">
    <header class="title"><div>
      <a class="crumb" href=${volumePath(name)}>${icon("left")}${name}</a>
      <h1>Attach ${name}${title !== undefined && ` to ${title}`}</h1></div></header>
    ${connection(volume, newHost)}
    <section class="panel pad stack">
      ${systemChoice(system, setSystem)}
      ${
        system !== "Linux" || newHost !== undefined
          ? steps
          : html`<${AttachCommand} key=${name} name=${name} from=${brick.apiAddress} />
            <details class="command"><summary>${icon("right")}Without END's package</summary>
              <div class="stack">${steps}</div></details>`
      }
    </section>
  </div>`;
}

function secretNotice({ access, name }: Volume, newHost: NewHost | undefined, hasProof: boolean) {
  if (newHost !== undefined) {
    const text = "Lost it? Make a new one under Hosts.";
    return notice("warning", html`<b>The secret of ${newHost.user} is shown only now.</b> ${text}`);
  }
  if (access === "nobody") {
    const link = html`<a class="link" href=${volumePath(name)}>Allow a host</a>`;
    return notice("warning", html`<b>No host may use ${name} yet.</b> ${link} first.`);
  }
  if (!hasProof) return null;
  return notice(
    "plain",
    html`Put the host's secret in place of <code>${hiddenSecret}</code>. It was
    shown when the host was added. Lost it? Make a new one under <a class="link" href="/hosts">Hosts</a>.`,
  );
}

/** Shows a spinner, and a check mark as soon as the host has logged in. */
function connection({ name, connected }: Volume, newHost: NewHost | undefined) {
  const found = connected.find(({ host }) => newHost === undefined || host === newHost.name);
  const who = newHost?.user ?? "a host";
  const link = html`<a class="button" href=${volumePath(name)}>Go to ${name}</a>`;
  return html`<section class="panel waiting" role="status">
    ${
      found === undefined
        ? html`<i class="spinner" aria-hidden="true"></i>
            <span><b>Waiting for ${who}</b> This turns into a check mark when it connects.</span>`
        : html`${icon("check", "good")}
            <span><b>${newHost?.user ?? found.alias ?? found.host} is connected</b> at brick ${found.brick}.</span>`
    }
    ${link}
  </section>`;
}
