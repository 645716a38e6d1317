import { existsSync, globSync } from "node:fs";
import { homedir, machine } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { furtherSeeds, quickSeeds, releaseSeeds, type SimRun } from "./seeds.ts";

/**
 * All tests together take hours and need many programs, so they are split into tiers. The gate,
 * `test:all`, runs those that fit into half an hour, and `test:release` runs every tier.
 *
 * A test file's path decides its tier. A unit test is in the quick tier, unless its name ends in
 * `.slow.test.ts` because it takes more than a few seconds, or in `.real.test.ts` because it needs
 * another program or a real disk. A file that ends in `.long.test.ts` is not part of the gate.
 */

export interface Tier {
  readonly name: string;
  readonly summary: string;
  /**
   * Glob patterns of the test files that share processes, so that each module is loaded once. They
   * must not change global state. A file that `parallel` matches as well gets its own process.
   */
  readonly shared?: readonly string[];
  /** Like `shared`, with one process for each folder. */
  readonly byFolder?: readonly string[];
  /** Patterns of the files that run in parallel, each in a process of its own. */
  readonly parallel?: readonly string[];
  /** When a job counts as hung, if the usual limit is too short. */
  readonly minutesMax?: number;
  /** Patterns of the files that run alone, because they start processes that have timeouts. */
  readonly serial?: readonly string[];
  readonly except?: readonly string[];
  readonly seeds?: readonly SimRun[];
  /** Scripts of package.json, with their arguments. Each counts as one test. */
  readonly scripts?: readonly string[];
  /** True if delays cannot fail these tests, so that they may run while other tiers wait. */
  readonly isBackground?: boolean;
  /** True if `test:all` leaves these tests out, and `test:install` their packages. */
  readonly isOnRequest?: boolean;
  readonly needsRoot?: boolean;
  /** The Debian packages that these tests need, each with a file that proves it is installed. */
  readonly packages?: Readonly<Record<string, string>>;
  /** The packages of conda-forge that these tests need, each with its exact version. */
  readonly condaPackages?: Readonly<Record<string, string>>;
}

export const root = fileURLToPath(new URL("../..", import.meta.url));
/** Large downloads and root file systems are kept here, for all checkouts of a user. */
export const cacheFolder = join(
  process.env.XDG_CACHE_HOME ?? join(homedir(), ".cache"),
  "endisk-tests",
);
/** Where `test:install` puts the packages of conda-forge. Their programs are in its `bin`. */
export const condaFolder = join(cacheFolder, "conda");

const product = "{brick,control,iscsi,tools}/**";
const testTools =
  "test/{bench,crash-states,endurance,failures,formats,fuzz,harness,mutants,platform,tiers}/**";
const quickName = "!(*.slow|*.real|*.long).test.ts";
const gateName = "!(*.long).test.ts";

/** Unit tests that start threads or servers, measure memory, or change the environment. */
const ownProcess = [
  `brick/{backup/store,platform/linux,memory}/${quickName}`,
  `tools/endisk/{backup-server,client,data-folder}/${quickName}`,
];

/** Unit tests that take a second or more. `npm test` runs them, and `npm run check` does not. */
const longUnitTests = [
  "brick/backup/server/backup-server.test.ts",
  "brick/chunk/chunk-cache.test.ts",
  "brick/cluster/placement/placement.test.ts",
  "brick/log/segments.test.ts",
  "brick/map/{catch-up,map-cluster-faults,snapshot-lookup,snapshots}.test.ts",
  "brick/store/space/space-gauge.test.ts",
  "brick/store/store-model.test.ts",
  "brick/upkeep/walk/map-walk.test.ts",
  "brick/volume/forward/forward.test.ts",
  "brick/volume/gateway/{atomic,coded-reads,split}.test.ts",
  "brick/volume/portal/{throttled-volumes,volumes}.test.ts",
  "control/api/api.test.ts",
  "control/planning/journal-planner.test.ts",
  "control/state/shards/shard-choice.test.ts",
  "control/state/volumes/deletion-commands.test.ts",
];

/** Scenarios of the simulator that take only seconds. */
const quickScenarios = ["test/sim/rules/{acknowledge,attachment,lease,log,recovery}.test.ts"];

const objectStores = { seaweedfs: "4.18", garage: "2.2.0", "minio-server": "2025.01.20.14.49.07" };

const gateTiers: readonly Tier[] = [
  {
    name: "quick",
    summary: "types, lint, unit tests, a few scenarios, and three real bricks",
    shared: [`${product}/${quickName}`, `test/${quickName}`],
    byFolder: quickScenarios,
    parallel: [...ownProcess, ...longUnitTests, `${testTools}/${quickName}`],
    serial: ["test/smoke/*.test.ts"],
    seeds: quickSeeds,
    scripts: ["dev -- lint-unused"],
  },
  {
    name: "slow",
    summary: "*.slow.test.ts, and the lint for promises",
    parallel: [`${product}/*.slow.test.ts`, `${testTools}/*.slow.test.ts`],
    scripts: ["dev -- lint-promises"],
  },
  {
    name: "sim",
    summary: "scenarios and a few random runs in the simulator",
    // Loading and compiling a brick's code takes five seconds in each process.
    byFolder: [`test/sim/**/${gateName}`],
    parallel: ["test/sim/api/{any-command-line,listings}.test.ts"],
    except: quickScenarios,
    seeds: furtherSeeds,
    isBackground: true,
  },
  {
    name: "real",
    summary: "real bricks with libiscsi, QEMU, CSI and Proxmox, and *.real.test.ts",
    serial: [
      `{${product},${testTools}}/*.real.test.ts`,
      `test/{csi,iscsi,proxmox,real}/${gateName}`,
    ],
    packages: {
      "libiscsi-bin": "/usr/bin/iscsi-inq",
      "qemu-utils": "/usr/bin/qemu-img",
      "qemu-block-extra": `/usr/lib/${machine()}-linux-gnu/qemu/block-iscsi.so`,
      e2fsprogs: "/usr/sbin/mkfs.ext4",
      bsdutils: "/usr/bin/script",
      git: "/usr/bin/git",
      fish: "/usr/bin/fish",
      python3: "/usr/bin/python3",
      perl: "/usr/bin/json_pp",
      age: "/usr/bin/age",
      zstd: "/usr/bin/zstd",
      "nginx-light": "/usr/sbin/nginx",
    },
    condaPackages: objectStores,
  },
  {
    name: "kernel",
    summary: "Linux's own initiator, in a virtual machine",
    serial: [`test/kernel/${gateName}`],
    packages: {
      "qemu-system-x86": "/usr/bin/qemu-system-x86_64",
      "open-iscsi": "/usr/sbin/iscsid",
      "multipath-tools": "/usr/sbin/multipathd",
      "busybox-static": "/usr/bin/busybox",
      e2fsprogs: "/usr/sbin/mkfs.ext4",
      xfsprogs: "/usr/sbin/mkfs.xfs",
      "util-linux": "/usr/sbin/blkdiscard",
      kmod: "/usr/sbin/modprobe",
      sqlite3: "/usr/bin/sqlite3",
      gcc: "/usr/bin/gcc",
      "libc6-dev": "/usr/lib/x86_64-linux-gnu/libc.a",
    },
  },
  {
    name: "dashboard",
    summary: "the dashboard in Chromium",
    serial: [`test/dashboard/${gateName}`],
    packages: { chromium: "/usr/bin/chromium" },
  },
];

const gatePackages = Object.assign({}, ...gateTiers.map(({ packages }) => packages));
const realFolders = "{csi,dashboard,iscsi,kernel,proxmox,real}";

export const tiers: readonly Tier[] = [
  ...gateTiers,
  {
    name: "long",
    summary: "*.long.test.ts, and more random runs",
    parallel: [`{${product},${testTools},test/sim/**}/*.long.test.ts`],
    serial: [`test/${realFolders}/*.long.test.ts`],
    seeds: releaseSeeds,
    isOnRequest: true,
    packages: gatePackages,
    condaPackages: objectStores,
  },
  {
    name: "search",
    summary: "new seeds of the simulator, the fuzzer, and all mutants",
    scripts: [
      "sim -- --soak --minutes 20",
      "sim -- --together --runs 25",
      "sim -- --together --runs 25 --small-batches",
      "dev -- fuzz",
      "dev -- mutants --part 1/2",
      "dev -- mutants --part 2/2",
    ],
    isOnRequest: true,
    packages: gatePackages,
  },
  {
    name: "endurance",
    summary: "PostgreSQL for 90 minutes on failing bricks",
    scripts: ["dev -- endurance"],
    isOnRequest: true,
    needsRoot: true,
    packages: {
      postgresql: "/usr/share/doc/postgresql/copyright",
      "libnbd-bin": "/usr/bin/nbdfuse",
      e2fsprogs: "/usr/sbin/mkfs.ext4",
      "qemu-utils": "/usr/bin/qemu-nbd",
      "qemu-block-extra": `/usr/lib/${machine()}-linux-gnu/qemu/block-iscsi.so`,
    },
  },
  {
    name: "operators",
    summary: "the installed package, with real systemd",
    minutesMax: 60,
    serial: ["test/operators/*.test.ts"],
    isOnRequest: true,
    needsRoot: true,
    packages: {
      mmdebstrap: "/usr/bin/mmdebstrap",
      "systemd-container": "/usr/bin/systemd-nspawn",
      nftables: "/usr/sbin/nft",
      lvm2: "/usr/sbin/lvm",
      fdisk: "/usr/sbin/sfdisk",
      xfsprogs: "/usr/sbin/mkfs.xfs",
      "btrfs-progs": "/usr/sbin/mkfs.btrfs",
      iproute2: "/usr/bin/ip",
      e2fsprogs: "/usr/sbin/mkfs.ext4",
      git: "/usr/bin/git",
      lintian: "/usr/bin/lintian",
      "qemu-system-x86": "/usr/bin/qemu-system-x86_64",
      prometheus: "/usr/bin/promtool",
      "g++": "/usr/bin/g++",
      "g++-aarch64-linux-gnu": "/usr/bin/aarch64-linux-gnu-g++",
      "qemu-user-static": "/usr/bin/qemu-aarch64-static",
      "qemu-utils": "/usr/bin/qemu-img",
      "qemu-block-extra": `/usr/lib/${machine()}-linux-gnu/qemu/block-iscsi.so`,
    },
  },
  {
    name: "kubernetes",
    summary: "the image, the chart and the CSI driver on Kubernetes",
    minutesMax: 90,
    serial: ["test/kubernetes/*.test.ts"],
    isOnRequest: true,
    needsRoot: true,
    packages: {
      mmdebstrap: "/usr/bin/mmdebstrap",
      buildah: "/usr/bin/buildah",
      "g++": "/usr/bin/g++",
      iproute2: "/usr/bin/ip",
      e2fsprogs: "/usr/sbin/mkfs.ext4",
      openssl: "/usr/bin/openssl",
      runc: "/usr/sbin/runc",
      socat: "/usr/bin/socat",
      curl: "/usr/bin/curl",
      "qemu-utils": "/usr/bin/qemu-io",
      "qemu-block-extra": `/usr/lib/${machine()}-linux-gnu/qemu/block-iscsi.so`,
      "qemu-system-x86": "/usr/bin/qemu-system-x86_64",
    },
    condaPackages: {
      ...objectStores,
      etcd: "3.4.16",
      "kubernetes-server": "1.34.3",
      "kubernetes-node": "1.34.3",
      "kubernetes-client": "1.34.3",
      "kubernetes-helm": "4.2.0",
      "docker-compose": "5.5.1",
    },
  },
];

/** The tier of this name, those of the gate for "all", or every tier for "release". */
export function tiersNamed(name: string): readonly Tier[] {
  if (name === "all") return gateTiers;
  return tiers.filter((tier) => name === "release" || name === tier.name);
}

/** The paths, from the repository's root, of the files that match. */
export function filesOf(
  patterns: readonly string[] = [],
  except: readonly string[] = [],
): string[] {
  const excluded = new Set(globSync(except, { cwd: root }));
  const paths = new Set(patterns.flatMap((pattern) => globSync(pattern, { cwd: root }).sort()));
  return [...paths].filter((path) => !excluded.has(path));
}

export function missingPackages({ packages = {} }: Tier): string[] {
  return Object.keys(packages).filter((name) => !existsSync(packages[name]!));
}

/** Each missing package as NAME=VERSION. */
export function missingCondaPackages({ condaPackages = {} }: Tier): string[] {
  const cwd = join(condaFolder, "conda-meta");
  return Object.entries(condaPackages)
    .filter(([name, version]) => globSync(`${name}-${version}-*.json`, { cwd }).length === 0)
    .map(([name, version]) => `${name}=${version}`);
}
