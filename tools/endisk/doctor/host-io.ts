import { existsSync } from "node:fs";
import { probePort } from "../../../control/api/blocked-ports-io.ts";
import { attachmentsFolder, readAttachment } from "../../linux/attach/attachments-io.ts";
import { sessionsOf } from "../../linux/attach/iscsi-sessions-io.ts";
import { findMap } from "../../linux/attach/multipath-map-io.ts";
import { namesAt, textAt } from "../../linux/optional-files-io.ts";
import { exitNotInstalled, runProgram } from "../../linux/run-program-io.ts";
import { failureOf } from "../command-line/failure.ts";
import { error, type Finding } from "./findings.ts";
import { judgeHost, type VolumeFacts } from "./host-checks.ts";

const host = { root: "/", run: runProgram };
const answerMsMax = 10_000;
const run = (program: string, ...args: string[]) =>
  runProgram(program, args, { timeoutMs: answerMsMax });

/** Whether `endisk attach` has ever run here. Only root can see for which volumes. */
export function isHost(): boolean {
  return existsSync(attachmentsFolder);
}

/** Checks the initiator of this machine, and each volume of `endisk attach`. It changes nothing. */
export async function examineHost(): Promise<Finding[]> {
  if (process.getuid!() !== 0) {
    return [error("initiator", "only root can examine a host", "sudo endisk doctor --host")];
  }
  const damaged: Finding[] = [];
  const names = namesAt(attachmentsFolder).flatMap(
    (file) => /^(\w.*)\.json$/.exec(file)?.[1] ?? [],
  );
  const volumes = await Promise.all(
    names.map((name) =>
      volumeFacts(name).catch((fault: unknown) => {
        damaged.push(error("volume", failureOf(fault).text, `ls -l ${attachmentsFolder}`));
        return [];
      }),
    ),
  );
  const multipathd = await run("multipathd", "show", "config");
  const iscsiadm = await run("iscsiadm", "--version");
  // systemd starts iscsid when its socket is first used.
  const iscsid = await run("systemctl", "is-active", "iscsid.service", "iscsid.socket");
  const hasFailed = (await run("systemctl", "is-failed", "iscsid.service")).exit === 0;
  const loads = async (name: string) =>
    existsSync(`/sys/module/${name}`) || (await run("modprobe", "--dry-run", name)).exit === 0;
  const findings = judgeHost({
    missingPackages: failing({
      "open-iscsi": iscsiadm.exit !== exitNotInstalled,
      "multipath-tools": multipathd.exit !== exitNotInstalled,
    }),
    missingModules: failing({
      iscsi_tcp: await loads("iscsi_tcp"),
      dm_multipath: await loads("dm_multipath"),
    }),
    stoppedServices: failing({
      iscsid: iscsid.exit === 0 && !hasFailed,
      multipathd: multipathd.exit === 0,
    }),
    lacksInitiatorName: hasFailed && textAt("/etc/iscsi/initiatorname.iscsi") === "",
    isConfigured: multipathd.stdout.includes('"ENDISK"'),
    runsGuests: existsSync("/etc/libvirt") || existsSync("/etc/pve"),
    volumes: volumes.flat(),
  });
  return [...findings, ...damaged];
}

function failing(results: Record<string, boolean>): string[] {
  return Object.keys(results).filter((name) => !results[name]);
}

/** Returns nothing for an attach that the cluster has never granted. */
async function volumeFacts(name: string): Promise<VolumeFacts[]> {
  const grant = readAttachment(host, name)?.grant;
  if (grant === undefined) return [];
  const sessions = sessionsOf(host, grant).filter(({ isLoggedIn }) => isLoggedIn);
  const paths = await Promise.all(
    grant.portals.map(async ({ portalAddress: portal }) => {
      const isLoggedIn = sessions.some((session) => session.portal === portal);
      return { portal, isLoggedIn, answer: isLoggedIn ? "open" : (await probePort(portal)).answer };
    }),
  );
  const map = findMap(host, grant.wwn);
  const device = sessions[0]?.blockDevice;
  const trial = device ? await run("multipath", "-d", "-v3", `/dev/${device}`) : null;
  const blacklisted = new RegExp(`\\b${device}: .*blacklisted.*`);
  const partitions = map ? holdersOf(map.blockDevice, "part") : [];
  return [
    {
      name,
      wwn: grant.wwn,
      paths,
      hasMap: map !== undefined,
      blacklisted: blacklisted.exec(`${trial?.stdout}${trial?.stderr}`)?.[0],
      hasLvmInPartition: partitions.some((partition) => holdersOf(partition, "LVM-").length > 0),
    },
  ];
}

/** The devices of the device mapper that lie on `device`, and whose uuid has this beginning. */
function holdersOf(device: string, kind: string): string[] {
  return namesAt(`/sys/block/${device}/holders`).filter((holder) =>
    textAt(`/sys/block/${holder}/dm/uuid`).startsWith(kind),
  );
}
