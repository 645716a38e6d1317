import { useId, useState } from "preact/hooks";
import type { Host, Volume } from "../../../api/resources/cluster-resources.ts";
import { useList } from "../cluster/list.ts";
import { bestPortalOf } from "../cluster/portals.ts";
import { type HostSystem, type NewHost, usePage } from "../frame/page-context.ts";
import { volumePath } from "../frame/places.ts";
import { useTitle } from "../frame/title.ts";
import { hostTitle } from "../hosts/host-name.ts";
import { knowsOnlyMd5, systemChoice } from "../hosts/new-host.ts";
import { CodeBlock } from "../parts/code-block.ts";
import { whenLoaded } from "../parts/empty.ts";
import { html, typed } from "../parts/html.ts";
import { icon } from "../parts/icon.ts";
import { notice, withCode } from "../parts/notice.ts";
import { AttachCommand } from "./attach-command.ts";
import { type Attachment, stepsFor } from "./attach-steps.ts";
import { useVolume } from "./use-volume.ts";

interface AttachPageProps {
  readonly name: string;
  /** Present only just after the host was added, the one time that its secret is known. */
  readonly newHost?: NewHost | undefined;
}

const [hiddenUser, hiddenSecret] = ["ITS-USER", "ITS-SECRET"];

/** Shows the commands that attach a volume to a host, and whether the host has connected. */
export function AttachPage({ name, newHost: added }: AttachPageProps) {
  const { live } = usePage();
  const hosts = useList("GET /v1/hosts", {}, name);
  const found = useVolume(name);
  const [system, setSystem] = useState<HostSystem>(added?.system ?? "Linux");
  const [chosen, choose] = useState(added?.name);
  const id = useId();
  useTitle(`Attach ${name}`);
  if (found.volume === null) return found.instead;
  const { volume } = found;
  // The commands depend on the host's CHAP credentials, so wait for the hosts.
  if (!hosts?.ok && added === undefined) return whenLoaded(hosts, () => null);
  const allowed = volume.allowed.map(({ host }) =>
    loginOf(volume, host, hosts?.ok ? hosts.value : []),
  );
  const newHost = added?.name === chosen ? added : undefined;
  const login = allowed.find(({ host }) => host === chosen) ?? (newHost ? undefined : allowed[0]);
  // A volume that nobody may use yet will get a host with a secret.
  const user = volume.access === "nobody" ? hiddenUser : login?.user;
  const proof = newHost ?? (user === undefined ? undefined : { user, secret: hiddenSecret });
  const brick = bestPortalOf(live);
  const attachment: Attachment = {
    volume: name,
    target: volume.target,
    wwn: volume.wwn,
    portal: brick.portalAddress,
    proof,
    host: newHost?.name ?? login?.host,
  };
  const title = newHost?.user ?? login?.title;
  const lacksMd5 = newHost ? !knowsOnlyMd5(newHost.system) : login?.lacksMd5;
  const hostChoice = html`<div><label for=${id}>Host</label>
    <select id=${id} class="field" onChange=${(event: Event) => choose(typed(event))}>
      ${allowed.map((it) => html`<option value=${it.host} selected=${it === login}>${it.title}</option>`)}
    </select></div>`;
  const steps = html`${allowed.length > 1 && hostChoice}
      ${lacksMd5 && knowsOnlyMd5(system) && md5Notice(title!, system)}
      ${secretNotice(volume, newHost, proof?.user)}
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
        system !== "Linux" || added !== undefined
          ? steps
          : html`<${AttachCommand} key=${name} name=${name} from=${brick.apiAddress} />
            <details class="command"><summary>${icon("right")}Without END's package</summary>
              <div class="stack">${steps}</div></details>`
      }
    </section>
  </div>`;
}

/** How an allowed host logs in. A project's user is not told that of a host from outside it. */
function loginOf({ allowed }: Volume, host: string, known: readonly Host[]) {
  const record = known.find(({ name }) => name === host);
  const title = record === undefined ? host : hostTitle(record, known);
  if (allowed.some((grant) => grant.host === host && grant.ownSecret)) {
    return { host, title, user: host, lacksMd5: true };
  }
  if (record === undefined) return { host, title, user: hiddenUser, lacksMd5: false };
  const { chapUser: user, weakest = "md5" } = record;
  return { host, title, user, lacksMd5: weakest !== "md5" };
}

function md5Notice(title: string, system: HostSystem) {
  const [who, verb] = system === "Other" ? ["Many systems", "support"] : [system, "supports"];
  return notice(
    "warning",
    html`<b>${who} ${verb} only MD5 for CHAP, which END refuses from ${title}.</b> To log in that
      way, give it a new secret for this system under <a class="link" href="/hosts">Hosts</a>.`,
  );
}

function secretNotice({ access, name }: Volume, newHost: NewHost | undefined, user?: string) {
  if (newHost !== undefined) {
    const text = "Lost it? Make a new one under Hosts.";
    return notice("warning", html`<b>The secret of ${newHost.user} is shown only now.</b> ${text}`);
  }
  if (access === "nobody") {
    const link = html`<a class="link" href=${volumePath(name)}>Allow a host</a>`;
    return notice("warning", html`<b>No host may use ${name} yet.</b> ${link} first.`);
  }
  if (user === undefined) return null;
  if (user === hiddenUser) {
    const text = `This host is outside your project. Ask an admin for its \`${user}\` and \`${hiddenSecret}\`.`;
    return notice("plain", withCode(text));
  }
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
