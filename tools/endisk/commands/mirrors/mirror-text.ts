import { durationText, exactDurationText } from "../../../../brick/metrics/duration-text.ts";
import { percentDone, progressText } from "../../../../brick/metrics/progress.ts";
import { exactSizeText, sizeText } from "../../../../brick/metrics/size-text.ts";
import type { Mirror } from "../../../../control/api/resources/mirror-resources.ts";
import { counted } from "../../../../control/state/counted-text.ts";
import { timeText } from "../../command-line/health-text.ts";
import { resourceTable, resourceText } from "../../command-line/resource-table.ts";

export function mirrorsText(mirrors: readonly Mirror[]): string {
  if (mirrors.length === 0) return "no mirrors";
  const rows = mirrors.map((mirror) => [
    mirror.name,
    mirror.role,
    mirror.site,
    mirror.settings.mode,
    mirror.resync === undefined ? mirror.state : `${mirror.state}, ${percentDone(mirror.resync)} %`,
    mirror.protected === undefined ? "-" : mirror.protected ? "yes" : "NO",
    lagText(mirror),
    linkText(mirror),
    mirror.volumes.length,
  ]);
  const heads = ["mirror", "role", "other site", "mode", "state", "protected", "lag", "link"];
  const faults = mirrors.flatMap(({ name, fault }) => (fault ? [`\n${name}: ${fault}`] : []));
  return [resourceTable([...heads, "volumes"], rows, mirrors), ...faults].join("\n");
}

export function mirrorText(mirror: Mirror): string {
  const { name, role, site, term, servedBy, link, syncedAt, resync, settings } = mirror;
  const volumes = mirror.volumes.map(({ name, remoteSync, copied }) => {
    return `${name}${remoteSync ? " (remote-sync)" : ""}${copied ? "" : " (not yet copied)"}`;
  });
  const unrepaired = settings.fec && link && counted(link.blocksUnrepaired, "unrepaired block");
  const linkParts = [linkText(mirror), link && `${sizeText(link.queuedBytes)} queued`, unrepaired];
  const lines = {
    mirror: `${name}, ${role} in term ${term}; the other site is ${site}`,
    state: `${mirror.state}${mirror.protected ? ", protected" : ""}`,
    fault: mirror.fault,
    mode: settingsText(mirror),
    volumes: volumes.join(", "),
    served: servedBy && `by brick ${servedBy}`,
    lag:
      mirror.state !== "split brain" &&
      syncedAt &&
      `${lagText(mirror)}: the secondary has all writes before ${timeText(syncedAt)}`,
    "at risk": `a forced failover would lose ${mirror.atRisk}`,
    resync: resync && progressText(resync),
    link: mirror.connected ? linkParts.filter(Boolean).join(", ") : "no session at present",
  };
  const text = Object.entries(lines)
    .flatMap(([head, text]) => (text ? [`${head.padEnd(9)}${text}`] : []))
    .concat(volumeWarnings(mirror))
    .join("\n");
  return resourceText(text, mirror);
}

/** One line for each way in which a volume here is not what its name promises. */
export function volumeWarnings({ volumes, site }: Mirror): string[] {
  return volumes.flatMap(({ name, nameThere, lostBytes }) =>
    [
      nameThere && `is ${nameThere} at ${site}`,
      lostBytes && `has lost ${sizeText(lostBytes)} here`,
    ].flatMap((text) => (text ? `WARNING: volume ${name} ${text}; see \`endisk status\`` : [])),
  );
}

/** Says what a forced failover has left this site with. `before` is its last view until then. */
export function forcedFailoverText({
  name,
  role,
  site,
  syncedAt,
  volumes,
  refilling,
}: Mirror): string {
  const uncopied = volumes.filter(({ copied }) => !copied).map(({ name }) => name);
  const warning = `WARNING: ${site} may still serve its hosts. Stop them, and when that site is back,\nrun \`endisk mirror demote ${name}\` there.`;
  if (role === "fenced") return `It lacks whatever ${site} has written as the primary.\n${warning}`;
  return [
    `It has all that ${site} wrote before ${timeText(syncedAt)}, and may lack later writes.`,
    ...(uncopied.length > 0
      ? [`NEVER COPIED in full, so this site keeps no copy: ${uncopied.join(", ")}`]
      : []),
    ...(refilling ? ["It LACKS the volumes whose copies it had lost; see `endisk status`."] : []),
    warning,
  ].join("\n");
}

function settingsText({ settings }: Mirror): string {
  const { mode, everySeconds, timeoutSeconds, strict, rpoSeconds, bytesPerSecondMax, fec } =
    settings;
  const parts = [
    mode,
    everySeconds && `every ${exactDurationText(1000 * everySeconds)}`,
    timeoutSeconds && `timeout ${exactDurationText(1000 * timeoutSeconds)}`,
    strict && "strict",
    rpoSeconds && `RPO ${exactDurationText(1000 * rpoSeconds)}`,
    bytesPerSecondMax && `at most ${exactSizeText(bytesPerSecondMax)}/s`,
    fec && `FEC ${fec.dataPackets},${fec.repairPackets}`,
  ];
  return parts.filter(Boolean).join(", ");
}

function lagText({ lagSeconds }: Mirror): string {
  return lagSeconds === undefined ? "-" : durationText(1000 * lagSeconds);
}

function linkText({ connected, link, settings }: Mirror): string {
  if (!connected || link === undefined) return "-";
  const loss = settings.fec ? `, ${(100 * link.lossShare).toFixed(1)} % lost` : "";
  return `${sizeText(link.bytesPerSecond)}/s${loss}`;
}
