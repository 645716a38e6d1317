import { createHash } from "node:crypto";
import fs from "node:fs";
import { packTar } from "modern-tar";

/** Builds OVA files as VMware and VirtualBox lay them out. */

export type Members = Record<string, Buffer>;

/** The descriptor, the manifest and the disks. The descriptor lists the files in reverse. */
export function ovaMembers(disks: Members, moreDisks = ""): Members {
  const names = Object.keys(disks);
  const files = names.map((name, at) => {
    const packing = name.endsWith(".gz") ? ' ovf:compression="gzip"' : "";
    return `<File ovf:href="${name}" ovf:id="file${at}"${packing}/>`;
  });
  const listed = names.map((_, at) => `<Disk ovf:diskId="disk${at}" ovf:fileRef="file${at}"/>`);
  const space = "http://schemas.dmtf.org/ovf/envelope/1";
  const descriptor = Buffer.from(`<?xml version="1.0"?>
<Envelope xmlns="${space}" xmlns:ovf="${space}">
  <References>${files.toReversed().join("")}</References>
  <DiskSection><Info>Disks</Info>${listed.join("")}${moreDisks}</DiskSection>
</Envelope>`);
  const sums = Object.entries({ "vm.ovf": descriptor, ...disks }).map(([name, bytes]) => {
    return `SHA256(${name})= ${createHash("sha256").update(bytes).digest("hex")}\n`;
  });
  return { "vm.ovf": descriptor, "vm.mf": Buffer.from(sums.join("")), ...disks };
}

export async function writeOva(path: string, members: Members): Promise<void> {
  const entries = Object.entries(members).map(([name, body]) => {
    return { header: { name, size: body.length }, body };
  });
  fs.writeFileSync(path, await packTar(entries));
}
