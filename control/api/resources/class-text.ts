import { sizeText } from "../../../brick/metrics/size-text.ts";
import type { Volume } from "./cluster-resources.ts";

/** Says that data of the volume lie outside its device class, and why. Null if none do. */
export function strayText({ name, deviceClass, placement }: Volume): string | null {
  if (placement === undefined) return null;
  const { space, moving, counted, otherBytes } = placement;
  const prefers = `volume ${name} prefers ${deviceClass}`;
  if (space === "absent") return `${prefers}, but the cluster has none`;
  if (!counted || otherBytes === 0) return null;
  const stray = `${prefers}, but ${sizeText(otherBytes)} of its copies lie on other disks`;
  if (moving) return `${stray}; they are being moved`;
  if (space === "full") return `${stray}; ${deviceClass} has no space for them`;
  return `${stray}; \`endisk volume set ${name} --device-class ${deviceClass}\` moves them, as far as failure domains allow`;
}
