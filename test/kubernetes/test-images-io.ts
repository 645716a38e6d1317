import { hash } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Lab } from "../operators/machines-io.ts";
import { root } from "../tiers/tiers.ts";
import { nodeRoot, toolsImage } from "./nodes-io.ts";

/** The tests' own images, which share one layer: `toolsImage`, and the sidecars' stand-ins. */

export const sidecarNames = ["provisioner", "attacher", "resizer", "snapshotter"] as const;

export function standInImage(name: (typeof sidecarNames)[number] | "snapshot-controller"): string {
  return `localhost/stand-in-${name}:1`;
}

const standInFiles = [
  ...["package.json", "test/kubernetes/sidecars", "tools/csi"],
  "node_modules/@grpc node_modules/@js-sdsl node_modules/@protobufjs node_modules/protobufjs",
  "node_modules/long node_modules/lodash.camelcase",
];

/** Returns the path of an archive in the format of `docker save`. */
export async function buildTestImages(lab: Lab): Promise<string> {
  const folder = join(lab.folder, "test-images");
  await lab.prepare(`
    mkdir -p ${folder}/root/bin ${folder}/root/tmp; cd ${folder}
    cp ${process.execPath} ${nodeRoot()}/usr/bin/busybox ${nodeRoot()}/usr/bin/sqlite3 root/bin
    chroot root /bin/busybox --install -s /bin
    cd ${nodeRoot()}
    needs=$(chroot . ldd /usr/bin/sqlite3; ldd ${process.execPath})
    for path in $(echo "$needs" | grep -o '\\s/\\S*' | sort -u); do
      mkdir -p ${folder}/root$(dirname $path); chroot . cat $path >${folder}/root$path
    done
    cd ${folder}
    chmod -R a+rx root
    tar -cf layer.tar -C root . -C ${root} ${standInFiles.join(" ")}
    rm -r root`);
  const layer = `sha256:${hash("sha256", readFileSync(join(folder, "layer.tar")))}`;
  const images = [
    { name: toolsImage, command: ["sleep", "inf"] },
    ...[...sidecarNames, "snapshot-controller" as const].map((name) => ({
      name: standInImage(name),
      command: ["node", "/test/kubernetes/sidecars/main.ts", name],
    })),
  ];
  const manifest = images.map(({ name, command }, index) => {
    const config = { Entrypoint: command, Env: ["PATH=/bin"] };
    const rootfs = { type: "layers", diff_ids: [layer] };
    const text = JSON.stringify({ architecture: "amd64", os: "linux", config, rootfs });
    writeFileSync(join(folder, `${index}.json`), text);
    return { Config: `${index}.json`, RepoTags: [name], Layers: ["layer.tar"] };
  });
  writeFileSync(join(folder, "manifest.json"), JSON.stringify(manifest));
  await lab.prepare(`cd ${folder}; tar -cf images.tar --remove-files layer.tar *.json`);
  return join(folder, "images.tar");
}
