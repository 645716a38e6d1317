import { randomBytes, type X509Certificate } from "node:crypto";
import { hostname } from "node:os";
import type { CertificateRecord } from "../../../brick/cluster/accounts.ts";
import { parseAddress } from "../../../brick/rpc/address.ts";
import { NodeBackend } from "../../../control/api/admin/admin-backend.ts";
import { refused } from "../../../control/api/admin/faults.ts";
import type { AccountStore } from "../../../control/api/admin/route.ts";
import type { ApiFrontOptions } from "../../../control/api/api-front-io.ts";
import { readCertificate } from "../../../control/api/certificate.ts";
import { openCertificateKey } from "../../../control/api/secret-seal.ts";
import type { Certificate } from "../../../control/api/tls-front-io.ts";
import type { BrickNode } from "../../../control/node/brick-node.ts";

/**
 * The HTTP API and the dashboard of a brick. Their code is loaded with the first request, because
 * most bricks never get one, and it takes several MiB.
 */
export function httpFront(
  node: BrickNode,
  clusterSecret: Buffer,
  log: (line: string) => void,
): ApiFrontOptions["http"] {
  let loading: Promise<ApiFrontOptions["http"]> | null = null;
  const load = async () => {
    const [{ httpApi }, { NodeWatch }] = await Promise.all([
      import("../../../control/api/http/http-api-io.ts"),
      import("../../../control/api/admin/cluster-watch.ts"),
    ]);
    return httpApi({
      backendFor: (by) => new NodeBackend(node, randomBytes, by),
      watch: new NodeWatch(node),
      accounts: accountsOf(node),
      brick: node.number,
      build: node.build,
      clusterId: node.store.superblock.clusterId,
      clusterSecret,
      random: randomBytes,
      wallMs: () => node.host.clock.wallMs(),
      isOurName: isNameOf(node),
      log,
    });
  };
  return (request, reply) => {
    loading ??= load();
    loading.then(
      (serve) => serve(request, reply),
      (error) => {
        log(`api: cannot load the HTTP API: ${error?.stack ?? error}`);
        reply.destroy();
      },
    );
  };
}

/** The certificate for browsers, opened anew when the cluster gets another one. */
export function certificateOf(
  { control }: BrickNode,
  clusterSecret: Buffer,
): () => Certificate | null {
  let opened: Certificate | null = null;
  let record: CertificateRecord | null = null;
  return () => {
    const { certificate } = control.loggedState();
    if (certificate !== record) {
      record = certificate;
      const key = certificate === null ? null : openCertificateKey(clusterSecret, certificate);
      opened = key === null ? null : { cert: certificate!.chain, key };
    }
    return opened;
  };
}

export function accountsOf({ control }: BrickNode): AccountStore {
  return {
    // A brick that has started without a quorum has applied only a part of its log.
    now: () => control.loggedState().accounts,
    certificate: () => control.loggedState().certificate?.chain ?? null,
    submit: async (command, by) => {
      const result = await control.submit(command, by);
      if (!result.ok) return refused(result.fault);
      await control.refresh();
      return { ok: true, value: null };
    },
  };
}

/** Names of this machine, of the brick's addresses, and of the certificate. */
function isNameOf({ control, number }: BrickNode): (name: string) => boolean {
  let chain: string | null = null;
  let certificate: X509Certificate | null = null;
  return (name) => {
    const state = control.loggedState();
    const brick = state.bricks[number];
    const addresses = brick === undefined ? [] : [brick.apiAddress, brick.portalAddress];
    const names = [hostname(), ...addresses.map((address) => parseAddress(address).host)];
    if (names.some((known) => known.toLowerCase() === name)) return true;
    const now = state.certificate?.chain ?? null;
    if (now !== chain) {
      chain = now;
      certificate = now === null ? null : readCertificate(now);
    }
    return certificate?.checkHost(name) !== undefined;
  };
}
