import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { multipathConfig } from "../../../control/api/hosts/multipath-config.ts";
import { hostFaults } from "./host-faults-io.ts";
import { replaceFile } from "./host-machine-io.ts";
import { hasEndSettings, ruleAgainstVolumes } from "./multipath-settings.ts";

test("a host without its packages, modules or daemons gets a remedy for each", async (t) => {
  const root = mkdtempSync(join(tmpdir(), "endisk-host-"));
  t.after(() => rmSync(root, { recursive: true }));
  const remedies = async (exits: Record<string, number>) => {
    const run = async (program: string) => {
      return { exit: exits[program] ?? Number(program === "systemctl"), stdout: "", stderr: "" };
    };
    return (await hostFaults({ root, run })).map(({ remedy }) => remedy.split("  #")[0]).join();
  };
  assert.equal(await remedies({}), "systemctl enable --now iscsid");
  assert.equal(await remedies({ iscsiadm: 127, udevadm: 127 }), "apt install open-iscsi udev");
  replaceFile({ root }, "/proc/1/net/unix", "0001 01 7 @ISCSIADM_ABSTRACT_NAMESPACE");
  assert.equal(await remedies({}), "");
  assert.equal(await remedies({ modprobe: 1 }), "modprobe iscsi_tcp,modprobe dm_multipath");
  assert.equal(await remedies({ multipathd: 1 }), "systemctl enable --now multipathd");
  assert.match(await remedies({ systemctl: 0 }), /^echo .*iscsi-iname/);
});

const device = (vendor: string) => `device {\n\t\tvendor "${vendor}"\n\t\tproduct ".*"\n\t}`;
const config = (rule: string, exception = "") =>
  `blacklist {\n\tdevnode "!^(sd[a-z]|nvme)"\n\t${rule}\n}\nblacklist_exceptions {\n\t${exception}\n}\n`;

test("a blacklist hides volumes unless it is narrow, or has an exception of its kind", () => {
  for (const rule of ['devnode "^sd[a-z0-9]+"', 'wwid "*"', 'protocol "scsi:iscsi"']) {
    assert.equal(ruleAgainstVolumes(config(rule, device("ENDISK"))), rule);
  }
  assert.equal(ruleAgainstVolumes(config(device(".*"))), 'device { vendor ".*" product ".*" }');
  for (const text of [
    ...[config('devnode "^sda$"'), config(device("IET")), config('wwid "("')],
    ...[config(device(".*"), device("ENDISK")), config('wwid ".*"', 'wwid "^3602454e"')],
  ]) {
    assert.equal(ruleAgainstVolumes(text), undefined, text);
  }
});

test("an exception for END's disks does not count as END's settings", () => {
  const text = config("", device("ENDISK"));
  assert.deepEqual([text, text + multipathConfig].map(hasEndSettings), [false, true]);
});
