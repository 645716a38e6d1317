import { mkdirSync, openSync, rmSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { z } from "zod";
import { parseVersioned, unreadableText, withVersion } from "../../../brick/format-versions.ts";
import { lockFile } from "../../../brick/platform/linux/c-library-io.ts";
import { attachGrant } from "../../../control/api/attach-protocol.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { type HostMachine, replaceFile, textAt } from "./host-machine-io.ts";

/** What `endisk attach` remembers of each volume. The files hold CHAP secrets. */

export const attachmentsFolder = "/etc/endisk/attachments";
const lockSecondsMax = 300;

const attachment = z.object({
  initiator: z.string(),
  secret: z.string(),
  /** The host's /etc/machine-id. It differs on a copy of the machine. */
  machineId: z.string(),
  /** The API addresses to ask. */
  apis: z.array(z.string()),
  /** Whether a virtual machine uses the disk, so that the host activates nothing on it. */
  isGuest: z.boolean().optional(),
  /** With the chosen portals only. Absent until the cluster has answered. */
  grant: attachGrant.optional(),
});
export type Attachment = z.infer<typeof attachment>;

const pathOf = (volume: string) => `${attachmentsFolder}/${volume}.json`;

/** Null if the volume is not attached. */
export function readAttachment(host: HostMachine, volume: string): Attachment | null {
  const path = pathOf(volume);
  const text = textAt(host, path);
  try {
    return text === "" ? null : attachment.parse(parseVersioned("attachment file", text, path));
  } catch (error) {
    const damaged = `${path} is damaged; restore or remove it`;
    throw new CommandError(exitCode.failed, unreadableText(error, damaged));
  }
}

export function saveAttachment(host: HostMachine, volume: string, record: Attachment): void {
  const text = JSON.stringify(withVersion("attachment file", record), null, 2);
  replaceFile(host, pathOf(volume), `${text}\n`, { mode: 0o600 });
}

export function forgetAttachment({ root }: HostMachine, volume: string): void {
  rmSync(join(root, pathOf(volume)), { force: true });
}

/** Waits for other `attach` and `detach` commands. The lock lasts until this process ends. */
export async function lockAttachments({ root }: HostMachine): Promise<void> {
  const folder = join(root, attachmentsFolder);
  mkdirSync(join(folder, ".."), { recursive: true });
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  const opened = openSync(folder, "r");
  for (let seconds = 0; !lockFile(opened, "exclusive"); seconds++) {
    if (seconds === lockSecondsMax) {
      const message = `another \`endisk attach\` or \`endisk detach\` has run for ${seconds} s`;
      throw new CommandError(exitCode.inUse, `${message}; end it, and try again`);
    }
    await sleep(1000);
  }
}
