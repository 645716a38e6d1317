import type { Host } from "../../../api/resources/cluster-resources.ts";
import { volumePath } from "../frame/places.ts";
import { html } from "../parts/html.ts";
import { Menu } from "../parts/menu.ts";
import { tag } from "../parts/notice.ts";
import { counted } from "../text/words.ts";
import { hasOnlyGrants, shortName } from "./host-name.ts";

export type HostVerb = "secret" | "remove";

export interface HostDialogProps {
  readonly host: Host;
  readonly title: string;
  readonly onClose: () => void;
}

const volumesMax = 3;

export function hostRow(
  host: Host,
  title: string,
  mayChange: boolean,
  ask: (verb: HostVerb) => void,
) {
  const { name, volumes, connected, chapUser, weakest } = host;
  const short = shortName(host);
  const used = [...new Set(connected.map(({ volume }) => volume))];
  const items = [
    { text: "New secret", act: () => ask("secret") },
    { text: "Remove", isDanger: true, act: () => ask("remove") },
  ];
  const isKnown = chapUser !== undefined || volumes.length > 0;
  const proof = chapUser === undefined ? "None" : weakest === "md5" ? "CHAP, MD5" : "CHAP";
  return html`<tr key=${name}>
    <th scope="row">${short}${short !== name && html`<small>${name}</small>`}</th>
    <td>${volumeLinks(isKnown ? volumes.map((volume) => volume.name) : used)}</td>
    <td>${
      used.length > 0
        ? tag("good", `Uses ${counted(used.length, "volume")}`, "check")
        : tag("plain", "Not connected")
    }</td>
    <td>${hasOnlyGrants(host) ? "CHAP, for each volume" : proof}</td>
    <td>${mayChange && isKnown && !hasOnlyGrants(host) && html`<${Menu} isSmall label=${`More for ${title}`} items=${items} />`}</td>
  </tr>`;
}

function volumeLinks(names: readonly string[]) {
  if (names.length === 0) return html`<span class="faint">No volume</span>`;
  const links = names
    .slice(0, volumesMax)
    .map((name, at) => [
      at > 0 && ", ",
      html`<a class="link" href=${volumePath(name)}>${name}</a>`,
    ]);
  return [links, names.length > volumesMax && ` and ${names.length - volumesMax} more`];
}
