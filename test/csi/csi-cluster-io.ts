import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { MiB } from "../../brick/sizes.ts";
import type { Sent } from "../../tools/csi/protobuf.ts";
import {
  type ControllerRequest,
  controllerService,
  groupControllerService,
  identityService,
} from "../../tools/csi/specification.ts";
import { capability, csiClient } from "../../tools/csi/testing/csi-client-io.ts";
import { endiskPath } from "../harness/endisk-io.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";

/** Three real bricks with a project for Kubernetes, and controllers as real processes. */

export const project = "kubernetes";
export const volumeBytes = 64 * MiB;
/** A well-formed id of nothing. */
export const goneId = "0".repeat(32);

export class CsiCluster {
  readonly bricks = new RealCluster({ volumes: ["foreign:64MiB"], restart: false });
  readonly #controllers: Controller[] = [];
  #files: Record<string, string> = {};

  async start(): Promise<void> {
    const { bricks } = this;
    await bricks.start();
    await bricks.callApi("POST /v1/projects", { name: project, copiesMax: 3 });
    const { pem } = await bricks.callApi("POST /v1/certificate/make");
    const fields = { name: "csi", role: "operator", project } as const;
    const { token } = await bricks.callApi("POST /v1/api-tokens", fields);
    const api = [1, 2, 3].map((number) => bricks.api(number)).join();
    this.#files = { token, api, "ca.crt": pem };
  }

  /** The files of the controller's Secret. */
  get files(): Readonly<Record<string, string>> {
    return this.#files;
  }

  /** Starts a controller. `changed` replaces files of its Secret. */
  addController(changed: Record<string, string> = {}): Controller {
    const controller = new Controller(join(this.bricks.folder, `csi-${this.#controllers.length}`));
    this.#controllers.push(controller);
    controller.setFiles({ ...this.#files, ...changed });
    controller.start();
    return controller;
  }

  show(name: string) {
    return this.bricks.callApi("GET /v1/volumes/{name}", { name });
  }

  async dispose(): Promise<void> {
    await Promise.all(this.#controllers.map((controller) => controller.dispose()));
    await this.bricks.dispose();
  }
}

export class Controller {
  readonly calls;
  readonly groups;
  readonly identity;
  log = "";
  readonly #folder: string;
  #process: ChildProcess | null = null;

  constructor(folder: string) {
    this.#folder = folder;
    mkdirSync(folder);
    this.calls = csiClient(controllerService, this.#endpoint);
    this.groups = csiClient(groupControllerService, this.#endpoint);
    this.identity = csiClient(identityService, this.#endpoint);
  }

  get #endpoint(): string {
    return `unix://${this.#folder}/csi.sock`;
  }

  setFiles(files: Readonly<Record<string, string>>): void {
    for (const [name, text] of Object.entries(files)) writeFileSync(join(this.#folder, name), text);
  }

  /** Calls wait until the process listens. */
  start(): void {
    const args = ["csi", "controller", "--endpoint", this.#endpoint, "--credentials", this.#folder];
    this.#process = spawn(endiskPath, args, { stdio: ["ignore", "ignore", "pipe"] });
    this.#process.stderr!.on("data", (text) => {
      this.log += text;
    });
  }

  /** Returns the exit code. */
  async kill(signal: NodeJS.Signals = "SIGKILL"): Promise<number | null> {
    const running = this.#process;
    this.#process = null;
    return running?.kill(signal) ? (await once(running, "exit"))[0] : null;
  }

  /** Creates a volume and returns its id. Without further fields it is an empty block volume. */
  async create(name: string, fields: Sent<ControllerRequest<"CreateVolume">> = {}) {
    return (await this.calls.CreateVolume(createRequest(name, fields))).volume!.volumeId;
  }

  async snapshot(name: string, sourceVolumeId: string): Promise<string> {
    return (await this.calls.CreateSnapshot({ name, sourceVolumeId })).snapshot!.snapshotId;
  }

  async dispose(): Promise<void> {
    for (const client of [this.calls, this.groups, this.identity]) client.close();
    await this.kill();
    assert.doesNotMatch(this.log, /bug in endisk/);
  }
}

export function createRequest(name: string, fields: Sent<ControllerRequest<"CreateVolume">> = {}) {
  const capacityRange = { requiredBytes: volumeBytes };
  return { name, capacityRange, volumeCapabilities: [capability("block")], ...fields };
}

export function range(requiredBytes: number, limitBytes = 0) {
  return { capacityRange: { requiredBytes, limitBytes } };
}

export function fromSnapshot(snapshotId: string) {
  return { volumeContentSource: { snapshot: { snapshotId } } };
}

export function fromVolume(volumeId: string) {
  return { volumeContentSource: { volume: { volumeId } } };
}
