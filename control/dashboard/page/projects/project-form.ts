import { useId, useState } from "preact/hooks";
import type { Project } from "../../../api/resources/project-resources.ts";
import { sharePercentDefault } from "../../../state/limits/default-share.ts";
import { api } from "../cluster/api.ts";
import { Confirm } from "../parts/dialog.ts";
import { html, typed } from "../parts/html.ts";
import { multiples, NumberField, plainNumber, ratesIn, sizesIn } from "../parts/number-field.ts";
import { bytesOf, sizeText } from "../text/size.ts";

const inGiB = { measure: sizesIn(bytesOf("GiB")), label: ", in GiB", text: sizeText };
const counted = { measure: plainNumber, label: "", text: String };

/** Each row is a column of the list, and a field of the form. */
export const quotas = [
  { head: "Used", used: "usedBytes", most: "usedBytesMax", ...inGiB },
  { head: "Provisioned", used: "provisionedBytes", most: "provisionedBytesMax", ...inGiB },
  { head: "Volumes", used: "volumes", most: "volumesMax", ...counted },
  { head: "Snapshots", used: "snapshots", most: "snapshotsMax", ...counted },
] as const;

const inMiB = { measure: ratesIn(bytesOf("MiB")), label: ", in MiB/s" };

/** The fields of the second form. All but the credit are whole numbers. */
const shares = [
  { head: "IOPS", most: "iopsMax", ...counted },
  { head: "Bandwidth", most: "bytesPerSecondMax", ...inMiB },
  { head: "Quota earned by each byte of its bricks", most: "credit", ...counted },
  { head: "Bandwidth earned by each TiB", most: "bytesPerSecondPerTiB", ...inMiB },
  {
    head: "Share of the cluster's tables",
    most: "sharePercent",
    measure: plainNumber,
    label: ", in %",
  },
  {
    head: "May lock snapshots",
    most: "lockSecondsMax",
    measure: multiples(86_400),
    label: ", for days",
  },
] as const;

interface ProjectFormProps {
  readonly project?: Project;
  /** Shows the limits and contributed bricks instead of the quotas. */
  readonly isShares: boolean;
  readonly onClose: () => void;
}

/** Creates a project, or changes the settings whose fields were edited. */
export function ProjectForm({ project, isShares, onClose }: ProjectFormProps) {
  const [name, setName] = useState(project?.name ?? "");
  const [edited, setEdited] = useState<Record<string, number | number[] | null>>({});
  const id = useId();
  const act = () =>
    api(project ? "POST /v1/projects/{name}/set" : "POST /v1/projects", { name, ...edited });
  const fields = (isShares ? shares : quotas).map(
    ({ head, most, measure, label }) =>
      html`<${NumberField} label=${head + label} name=${most} measure=${measure} initial=${project?.[most]}
        placeholder=${most === "sharePercent" ? sharePercentDefault : "None"}
        onValue=${(value: number | null) => setEdited({ ...edited, [most]: value })} />`,
  );
  const onBricks = (event: Event) => {
    const numbers = typed(event)
      .split(/[\s,]+/)
      .filter(Boolean)
      .map(Number);
    setEdited({ ...edited, bricks: numbers.length === 0 ? null : numbers });
  };
  const bricks = html`<div><label for=${`${id}bricks`}>Contributed bricks, as in 3, 4</label>
    <input id=${`${id}bricks`} name="bricks" data-label="Contributed bricks" class="field" pattern="[0-9, ]*" placeholder="None"
      defaultValue=${project?.bricks?.join(", ")} onInput=${onBricks} /></div>`;
  return html`<${Confirm} title=${project ? `${isShares ? "Limits and shares" : "Quotas"} of ${name}` : "Create a project"} isDanger=${false}
    verb=${project ? "Save" : "Create"} act=${act} onDone=${onClose} onClose=${onClose}>
    ${
      !project &&
      html`<div><label for=${id}>Name</label>
        <input id=${id} class="field" autocomplete="off" spellcheck=${false} required value=${name}
          onInput=${(event: Event) => setName(typed(event))} /></div>`
    }
    ${fields}${isShares && bricks}
  <//>`;
}
