import { useState } from "preact/hooks";
import type { Volume } from "../../../api/resources/cluster-resources.ts";
import { change } from "../cluster/api.ts";
import { portalsOf } from "../cluster/portals.ts";
import { usePage } from "../frame/page-context.ts";
import { Confirm } from "../parts/dialog.ts";
import { html } from "../parts/html.ts";
import { ClassChoice, type ClassName } from "./class-choice.ts";
import { type ColdData, ColdDataChoice } from "./cold-data.ts";
import { protectionOf } from "./protection.ts";
import { protectionChoice } from "./protection-choice.ts";

interface VolumeDialogProps {
  readonly volume: Volume;
  readonly onClose: () => void;
}

export function ProtectVolume({ volume, onClose }: VolumeDialogProps) {
  const { live, say } = usePage();
  const { name } = volume;
  const [chosen, choose] = useState<ColdData>({ ...volume, compress: volume.compress ?? false });
  const { copies, code = volume.code && "off", compress } = chosen;
  const bricks = portalsOf(live).filter(({ status }) => status === "up").length;
  // A class that is named again would move data, so it is sent only if it has changed.
  const classBefore = volume.deviceClass ?? "none";
  const [chosenClass, chooseClass] = useState<ClassName>(classBefore);
  const deviceClass = chosenClass === classBefore ? undefined : chosenClass;
  const act = change("POST /v1/volumes/{name}/set", { name, copies, code, compress, deviceClass });
  const onDone = () => {
    if (copies === volume.copies || code) say(`The protection of ${name} is changed`);
    else if (copies > volume.copies) say(`More copies of ${name} are being made`);
    else say(`${name} frees the space of its surplus copies`);
    onClose();
  };
  return html`<${Confirm} title=${`Change the protection of ${name}`} verb="Change protection"
    isDanger=${copies < volume.copies} act=${act} onDone=${onDone} onClose=${onClose}>
    ${protectionChoice(copies, bricks, (copies) => choose({ copies, compress }))}
    <${ColdDataChoice} chosen=${chosen} isEncrypted=${volume.encrypted} choose=${choose} />
    <${ClassChoice} chosen=${chosenClass} choose=${chooseClass} />
    <p class="soft">${
      copies < volume.copies
        ? `It then keeps running if ${protectionOf(copies, live.overview.failuresMax)}.`
        : "Hosts keep using it meanwhile."
    }</p>
  <//>`;
}
