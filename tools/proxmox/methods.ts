import { z } from "zod";
import { guestKey } from "../../brick/cluster/records/guests.ts";
import type { Volume } from "../../control/api/resources/cluster-resources.ts";
import {
  optionName,
  parseSettings,
  settingSchemas,
} from "../endisk/command-line/volume-settings.ts";
import { type Call, type Subject, snapshotSubject, subject } from "./call.ts";
import { requireDisk } from "./cluster.ts";
import { guestNameOf } from "./config-folder-io.ts";
import type { Devices } from "./devices-io.ts";
import {
  checkStorage,
  cloneDisk,
  createDisk,
  freeDisk,
  listDisks,
  renameDisk,
  resizeDisk,
  sizesOf,
} from "./disks.ts";
import { diskName, guestNumberOf } from "./names.ts";
import {
  checkRollback,
  deleteSnapshot,
  rollBack,
  snapshotClone,
  takeSnapshot,
} from "./snapshots.ts";
import type { Storage } from "./storage-io.ts";

/**
 * What EndiskPlugin.pm can ask of the agent. Each method can be repeated with the same id, after a
 * kill at any step. Proxmox's tasks outlast an upgrade, so a method or field is never removed.
 */

export interface Request {
  readonly id: string;
  readonly storage: Storage;
  readonly settings: Readonly<Record<string, string>>;
  /** The whole request, from which a method takes its own fields. */
  readonly fields: unknown;
  readonly devices: Devices;
  readonly configFolder: string;
  readonly signal: AbortSignal;
  /** Collects what the cluster says of protection that has ended, which Proxmox then shows. */
  readonly warnings: string[];
}
type Method = (request: Request) => Promise<unknown>;

const labelMsMax = 30_000;
const newDisk = diskName;
const sizeBytes = z.number().positive("must be above 0");

export const methods = {
  status: (request) => request.storage.space(settingsIn(request)),
  check: atCluster(z.object(), checkStorage),
  list: atCluster(
    z.object({
      guest: z
        .string()
        .regex(/^\d{1,9}$/)
        .optional(),
    }),
    (call, { guest }) => listDisks(call, guest),
  ),
  show: atCluster(z.object({ disk: diskName }), async (call, { disk }) =>
    sizesOf(await requireDisk(call, disk)),
  ),
  create: atCluster(z.object({ newDisk, sizeBytes }), (call, it) =>
    createDisk(call, it.newDisk, it.sizeBytes),
  ),
  clone: atCluster(subject.extend({ newDisk }), (call, it) => cloneDisk(call, it, it.newDisk)),
  rename: atCluster(subject.extend({ newDisk }), (call, it) => renameDisk(call, it, it.newDisk)),
  resize: atCluster(subject.extend({ sizeBytes }), (call, it) =>
    resizeDisk(call, it, it.sizeBytes),
  ),
  free: atCluster(subject, freeDisk),
  snapshot: atCluster(snapshotSubject, takeSnapshot),
  checkRollback: atCluster(snapshotSubject, checkRollback),
  rollback: atCluster(snapshotSubject, rollBack),
  deleteSnapshot: atCluster(snapshotSubject, deleteSnapshot),
  activate: atCluster(subject.extend({ pid: z.int().positive().optional() }), activate),
  deactivate: ({ devices, storage, fields }) =>
    devices.deactivate({ ...subject.parse(fields), storage: storage.name }),
} satisfies Record<string, Method>;

function settingsIn({ settings }: Request) {
  return parseSettings(settingSchemas, settings, (name) => `endisk-${optionName(name)}`);
}

function atCluster<Fields>(
  schema: z.ZodType<Fields>,
  run: (call: Call, fields: Fields, request: Request) => Promise<unknown>,
): Method {
  return async (request) => {
    const { id, storage, devices, signal, warnings } = request;
    const fields = schema.parse(request.fields);
    const call = {
      ...(await storage.connect(signal, warnings)),
      ...{ id, devices, storage: storage.name },
      // A wrong setting keeps no guest from starting.
      get settings() {
        return settingsIn(request);
      },
    };
    return run(call, fields, request);
  };
}

async function activate(
  call: Call,
  fields: Subject & { pid?: number | undefined },
  request: Request,
) {
  const { disk, snapshot, nodes, pid } = fields;
  const volume = snapshot
    ? await snapshotClone(call, { disk, snapshot, nodes })
    : await requireDisk(call, disk);
  const name = { storage: call.storage, disk, snapshot };
  await call.devices.activate(call, name, volume.uuid, nodes, pid);
  // The label is only shown, so it neither delays nor fails a guest's start.
  labelGuest(request, volume, guestNumberOf(disk)).catch(() => {});
}

async function labelGuest({ storage, configFolder }: Request, volume: Volume, number: string) {
  const name = await guestNameOf(configFolder, number);
  const guest = `${number} (${name})`;
  if (name === undefined || volume.guest === guest) return;
  const { api } = await storage.connect(AbortSignal.timeout(labelMsMax));
  await api("POST /v1/volumes/{name}/label", { name: volume.uuid, set: { [guestKey]: guest } });
}
