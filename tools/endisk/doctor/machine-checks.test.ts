import assert from "node:assert/strict";
import { test } from "node:test";
import { GiB, MiB } from "../../../brick/sizes.ts";
import { mountOf, mountPointsIn, mountsIn } from "../../linux/mounts.ts";
import { findingsText } from "./findings.ts";
import { type FolderFacts, judgeMachine, type MachineFacts } from "./machine-checks.ts";

const mounts = mountsIn(`
30 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw
31 30 8:17 / /srv/disk1 rw,relatime shared:2 - xfs /dev/sdb1 rw
32 30 8:33 / /srv/my\\040disk rw - ext4 /dev/sdc1 rw
33 30 0:40 / /mnt/memory rw - tmpfs tmpfs rw
34 30 0:41 / /mnt/nas rw - nfs4 nas:/export rw
35 30 0:42 / /mnt/layer rw - overlay overlay rw
36 30 8:49 / /mnt/risky rw - ext4 /dev/sdd1 rw,nobarrier
37 30 8:65 / /mnt/by-hand rw - ext4 /dev/sde1 rw
38 30 0:43 / /srv/late rw - autofs systemd-1 rw
39 30 0:44 / /tank rw - zfs tank rw
40 30 8:81 / /mnt/covered rw - ext4 /dev/sdf1 rw
41 40 0:45 / /mnt/covered rw - tmpfs tmpfs rw`);

const fstabPoints = mountPointsIn(`
UUID=1 / ext4 defaults 0 1
UUID=2 none swap sw 0 0
UUID=3\t/srv/disk1 xfs defaults 0 2
  UUID=4 /srv/disk2 xfs defaults,nofail 0 2
# UUID=5 /srv/old xfs defaults 0 2
UUID=6 /srv/my\\040disk ext4 defaults 0 2
UUID=7 /srv/late ext4 x-systemd.automount 0 2`);

function folder(path: string, changed: Partial<FolderFacts> = {}): FolderFacts {
  const mount = mountOf(path, mounts);
  return { path, mount, disks: [], freeBytes: 100 * GiB, sync: { ms: 1 }, ...changed };
}

/** The findings other than "ok", each as one line with its remedy. */
function faults(folders: FolderFacts[], changed: Partial<MachineFacts> = {}): string {
  const findings = judgeMachine({
    processor: {
      platform: "linux",
      arch: "x64",
      origin: "npm",
      featuresLacking: [],
      loadFault: null,
    },
    libraryFault: null,
    memoryBytes: 8 * GiB,
    openFilesMax: 65_536,
    isClockSynchronized: true,
    hasHugePages: true,
    fstabPoints,
    unitPoints: [],
    folders,
    links: [],
    ...changed,
  });
  return findingsText(findings.filter(({ severity }) => severity !== "ok")).replace(/\s+/g, " ");
}

test("folders on disks of their own that return after a reboot have no finding", () => {
  assert.equal(faults(["/srv/disk1/brick", "/srv/my disk", "/tank/a"].map((at) => folder(at))), "");
  assert.equal(faults([folder("/mnt/by-hand")], { unitPoints: ["/mnt/by-hand"] }), "");
});

test("a disk that /etc/fstab names but that is not mounted is an error", () => {
  for (const path of ["/srv/disk2", "/srv/disk2/brick"]) {
    assert.match(faults([folder(path)]), /^error .* not mounted run: mount \/srv\/disk2$/);
  }
  assert.match(faults([folder("/srv/late")]), /^error .* not mounted/);
});

test("each doubtful file system is named, and only those that lose data are errors", () => {
  const expected = {
    "/srv/disk20": /^warning .* the root file system/,
    "/srv/old": /^warning .* the root file system/,
    "/mnt/nas/a": /^warning .* nfs4/,
    "/mnt/layer": /^warning .* overlay/,
    "/mnt/by-hand": /^warning .* not in \/etc\/fstab.* >> \/etc\/fstab$/,
    "/mnt/memory": /^error .* tmpfs/,
    "/mnt/covered": /^error .* tmpfs/,
    "/mnt/risky": /^error .* barriers.* remount,barrier \/mnt\/risky/,
  };
  for (const [path, pattern] of Object.entries(expected)) {
    assert.match(faults([folder(path)]), pattern);
  }
  const disks = [{ name: "sdb", vendor: "ENDISK" }];
  assert.match(faults([folder("/srv/disk1", { disks })]), /^error .* a volume of END/);
});

test("two bricks on one disk are a warning, also through different file systems", () => {
  const on = (path: string, ...names: string[]) =>
    folder(path, { disks: names.map((name) => ({ name, vendor: "ATA" })) });
  assert.equal(faults([on("/srv/disk1", "sdb"), on("/srv/my disk", "sdc")]), "");
  assert.match(
    faults([on("/srv/disk1", "sdb"), on("/srv/my disk", "sdb", "sdc")]),
    /^warning disks \/srv\/disk1 and \/srv\/my disk share sdb:/,
  );
  assert.match(faults([folder("/tank/a"), folder("/tank/b")]), /^warning disks/);
});

test("a folder that is slow, full or not writable is named", () => {
  const found = (changed: Partial<FolderFacts>) => faults([folder("/srv/disk1", changed)]);
  assert.match(found({ sync: { ms: 80 } }), /^warning .* 80\.0 ms/);
  assert.match(found({ freeBytes: MiB }), /^error .* only 1MiB free/);
  assert.match(found({ sync: { errno: "EROFS" } }), /^error .* remount,rw \/srv\/disk1/);
  assert.match(found({ sync: { errno: "EACCES" } }), /^warning .* sudo/);
});

test("too little memory, few open files, a free-running clock and a broken library are named", () => {
  const two = [folder("/srv/disk1"), folder("/srv/my disk")];
  assert.match(faults(two, { memoryBytes: 800 * MiB }), /^warning memory .* 2 bricks/);
  assert.match(faults(two, { memoryBytes: 500 * MiB }), /^error memory/);
  assert.match(faults([], { openFilesMax: 1024 }), /^warning open files only 1024/);
  assert.match(faults([], { isClockSynchronized: false }), /^warning clock .* set-ntp true/);
  assert.equal(faults([], { isClockSynchronized: null }), "");
  assert.match(faults([], { hasHugePages: false }), /^warning huge pages/);
  assert.match(faults([], { libraryFault: "no GLIBC_2.34" }), /^error processor .* GLIBC_2\.34/);
});
