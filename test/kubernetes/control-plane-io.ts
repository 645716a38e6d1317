import { randomUUID } from "node:crypto";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { type ProgramOptions, runProgram } from "../../tools/linux/run-program-io.ts";
import type { Lab } from "../operators/machines-io.ts";
import { condaFolder } from "../tiers/tiers.ts";

/**
 * A real control plane of Kubernetes on a lab's network: etcd, the API server with RBAC and service
 * accounts, the controller manager and the scheduler. They end with the lab.
 *
 *     const plane = await ControlPlane.start(lab);
 *     await plane.helm(["install", "endisk", chart]);
 *     await plane.kubectl(["get", "pods"]);
 *
 * There is no kube-proxy and no DNS. Pods still reach the API server, because the lab's bridge has
 * the address of its Service.
 */

const serviceAddress = "10.96.0.1";
const startMsMax = 180_000;
const commandMsMax = 120_000;
const pollEveryMs = 1000;

/** The path of a program from conda-forge, such as `helm`, `kubelet` or `docker-compose`. */
export function kubernetesProgram(name: string): string {
  return join(condaFolder, "bin", name);
}

/** Polls until `check` returns neither false nor undefined. Its errors count as "not yet". */
export async function until<Value>(
  what: string,
  timeoutMs: number,
  check: () => Promise<Value | false | undefined>,
): Promise<Value> {
  const deadlineMs = performance.now() + timeoutMs;
  for (let polls = 1; ; await sleep(pollEveryMs * Math.min(polls++, 3))) {
    let cause: unknown;
    const value = await check().catch((error) => void (cause = error));
    if (value !== false && value !== undefined) return value;
    if (performance.now() < deadlineMs) continue;
    throw new Error(`waited ${timeoutMs / 1000} s in vain for ${what}`, { cause });
  }
}

export class ControlPlane {
  /** It has the programs' logs. */
  readonly folder: string;
  /** It has a `kubectl` and a `helm` for this cluster. */
  readonly binFolder: string;
  /** The path of the administrator's configuration. It works only on the lab's network. */
  readonly kubeconfig: string;

  private constructor(lab: Lab) {
    this.folder = join(lab.folder, "control-plane");
    this.binFolder = join(lab.folder, "bin");
    this.kubeconfig = join(this.folder, "kubeconfig");
  }

  static async start(lab: Lab): Promise<ControlPlane> {
    const plane = new ControlPlane(lab);
    const { folder, kubeconfig } = plane;
    for (const path of [folder, plane.binFolder]) mkdirSync(path, { recursive: true });
    await lab.prepare(`
      cd ${folder}
      ip address add ${serviceAddress}/32 dev ${lab.bridge}
      openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=kubernetes \
        -addext subjectAltName=IP:${lab.address},IP:${serviceAddress} -keyout key.pem -out cert.pem`);
    plane.#writeAccess(lab);
    const launch = (name: string, args: readonly string[]) =>
      lab.prepare(`cd ${folder}; ${kubernetesProgram(name)} ${args.join(" ")} >${name}.log 2>&1 &`);
    // In memory, so that a busy disk cannot slow it.
    await launch("etcd", ["--data-dir=/run/etcd"]);
    await launch("kube-apiserver", [
      ...["--etcd-servers=http://127.0.0.1:2379", "--secure-port=443"],
      ...[`--advertise-address=${lab.address}`, `--service-cluster-ip-range=${serviceAddress}/24`],
      ...["--tls-cert-file=cert.pem", "--tls-private-key-file=key.pem"],
      ...["--token-auth-file=tokens.csv", "--authorization-mode=RBAC", "--allow-privileged"],
      ...["--service-account-key-file=key.pem", "--service-account-signing-key-file=key.pem"],
      "--service-account-issuer=https://kubernetes.default.svc",
      ...["--endpoint-reconciler-type=none", "--kubelet-preferred-address-types=InternalIP"],
    ]);
    await until("the API server", startMsMax, () => plane.kubectl(["get", "--raw", "/readyz"]));
    const common = [`--kubeconfig=${kubeconfig}`, "--leader-elect=false", "--secure-port=0"];
    await launch("kube-scheduler", common);
    await launch("kube-controller-manager", [...common, "--root-ca-file=cert.pem"]);
    const account = ["get", "serviceaccount", "default"];
    await until("the controller manager", startMsMax, () => plane.kubectl(account));
    return plane;
  }

  /** Runs `kubectl` as the administrator, and returns its trimmed output. Throws if it fails. */
  kubectl(args: readonly string[], options?: ProgramOptions): Promise<string> {
    return this.#run("kubectl", args, options);
  }

  /** Runs `helm` as the administrator, and returns its trimmed output. Throws if it fails. */
  helm(args: readonly string[], options?: ProgramOptions): Promise<string> {
    return this.#run("helm", args, options);
  }

  async #run(name: string, args: readonly string[], options?: ProgramOptions): Promise<string> {
    const program = join(this.binFolder, name);
    const result = await runProgram(program, args, { timeoutMs: commandMsMax, ...options });
    if (result.exit === 0) return result.stdout.trim();
    throw new Error(`${name} ${args.join(" ")}\n${result.stdout}${result.stderr}`);
  }

  #writeAccess(lab: Lab): void {
    const { folder, kubeconfig } = this;
    const token = randomUUID();
    writeFileSync(join(folder, "tokens.csv"), `${token},admin,admin,system:masters\n`);
    const certificate = readFileSync(join(folder, "cert.pem"), "base64");
    const cluster = { server: `https://${lab.address}`, "certificate-authority-data": certificate };
    const config = {
      apiVersion: "v1",
      kind: "Config",
      clusters: [{ name: "lab", cluster }],
      users: [{ name: "admin", user: { token } }],
      contexts: [{ name: "lab", context: { cluster: "lab", user: "admin" } }],
      "current-context": "lab",
    };
    writeFileSync(kubeconfig, JSON.stringify(config), { mode: 0o600 });
    for (const name of ["kubectl", "helm"]) {
      const command = lab.onBridge(kubernetesProgram(name), ['"$@"']).flat().join(" ");
      const script = `#!/bin/sh\nHOME=${folder} KUBECONFIG=${kubeconfig} exec ${command}\n`;
      writeFileSync(join(this.binFolder, name), script, { mode: 0o755 });
    }
  }
}
