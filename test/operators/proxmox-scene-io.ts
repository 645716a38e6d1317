import { globSync } from "node:fs";
import { after } from "node:test";
import type { Volume } from "../../control/api/resources/cluster-resources.ts";
import { type ClusterFacts, standInFolder } from "../proxmox/proxmox-io.ts";
import { Host } from "./host-io.ts";
import { Lab } from "./machines-io.ts";
import { buildPackage } from "./packages-io.ts";

/**
 * Three machines with bricks, and nodes with Linux's own initiator, END's packages and the stand-in
 * for Proxmox. The nodes have the storage "fast".
 */

export async function proxmoxScene(names: readonly string[], memoryMiB = 1024) {
  const lab = await Lab.open();
  after(() => lab.close());
  const [file] = await Promise.all([buildPackage(lab.folder), buildStandIn(lab)]);
  const addNode = async (name: string, at: number) => {
    const options = { name, number: 100 + at, packages: ["perl", "swtpm-tools"], memoryMiB };
    const node = await Host.add(lab, globSync(`${lab.folder}/*.deb`), options);
    after(() => node.cutPower());
    return node;
  };
  const [nodes, machines] = await Promise.all([
    Promise.all(names.map(addNode)),
    addBricks(lab, file),
  ]);
  const admin = machines[0]!;
  const token = await admin.sh("endisk proxmox token fast --out /token >&2; cat /token");
  const [first, ...others] = nodes;
  await first!.sh("umask 077; cat >/token; endisk proxmox add fast --token-file /token", token);
  const shared = await first!.sh("tar -cz /etc/pve | base64");
  for (const node of others) await node.sh("base64 -d | tar -xzC /", shared);
  return {
    ...{ lab, nodes, machines, admin },
    setFacts: (node: Host, facts: ClusterFacts) =>
      node.sh("cat >/etc/pve/cluster.json", JSON.stringify(facts)),
    show: async (disk: string): Promise<Volume> =>
      JSON.parse(await admin.sh(`endisk volume show fast.${disk} --json`)),
  };
}

async function addBricks(lab: Lab, file: string) {
  const machines = [];
  let input = "";
  for (const name of ["one", "two", "three"]) {
    const machine = await lab.addMachine(name, { disks: ["/srv/disk1"] });
    await machine.install(file);
    const said = await machine.sh(`endisk setup /srv/disk1 ${input && "--join 10.0.0.1"}`, {
      input,
    });
    input ||= /endisk1-\S+/.exec(said)![0];
    machines.push(machine);
  }
  return machines;
}

/** The package on which endisk-proxmox depends. Like Proxmox, it has its own filter for LVM. */
function buildStandIn(lab: Lab): Promise<void> {
  return lab.prepare(`
    mkdir ${lab.folder}/stand-in; cd ${lab.folder}/stand-in
    mkdir -p DEBIAN etc/pve/qemu-server usr/share/perl5
    echo a stand-in >etc/pve/pve-root-ca.pem
    cp -r ${standInFolder}/PVE usr/share/perl5; cp -r ${standInFolder}/bin usr
    printf '%s\\n' 'Package: libpve-storage-perl' 'Version: 9.1' 'Architecture: all' \
      'Maintainer: nobody' 'Description: a stand-in' >DEBIAN/control
    echo interest-noawait pve-api-updates >DEBIAN/triggers
    cat >DEBIAN/postinst <<'END'
#!/bin/sh
[ "$1" = configure ] || exec touch /etc/pve/reloaded
printf 'devices {\\n  global_filter=["r|/dev/zd.*|"]\\n}\\n' >>/etc/lvm/lvm.conf
END
    chmod 755 DEBIAN DEBIAN/postinst
    dpkg-deb --build . ../stand-in.deb`);
}
