import assert from "node:assert/strict";
import { test } from "node:test";
import { disksUnder } from "../../linux/disks-io.ts";
import { deviceClassOf } from "./device-class.ts";

const spinning = { name: "sda", vendor: "ATA", model: "ST8000NM000A", rotational: "1" };
const flash = { name: "nvme0n1", vendor: "", model: "Samsung SSD 980", rotational: "0" };

test("a folder has a device class only if all disks under it agree", () => {
  assert.equal(deviceClassOf([spinning, spinning]), "hdd");
  assert.equal(deviceClassOf([flash]), "ssd");
  assert.equal(deviceClassOf([flash, spinning]), undefined);
  assert.equal(deviceClassOf([{ ...spinning, rotational: "" }]), undefined);
  assert.equal(deviceClassOf(disksUnder("/proc")), undefined);
});

test("a virtual disk is believed only if it claims to be flash", () => {
  for (const virtual of [{ name: "vda" }, { model: "QEMU HARDDISK" }, { vendor: "VMware" }]) {
    assert.equal(deviceClassOf([{ ...spinning, ...virtual }]), undefined);
    assert.equal(deviceClassOf([{ ...flash, ...virtual }]), "ssd");
  }
});
