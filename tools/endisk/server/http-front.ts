import { randomBytes, type X509Certificate } from "node:crypto";
import { hostname } from "node:os";
import type { CertificateRecord } from "../../../brick/cluster/records/accounts.ts";
import { parseAddress } from "../../../brick/rpc/address.ts";
import type { ApiFrontOptions } from "../../../control/api/api-front-io.ts";
import { readCertificate } from "../../../control/api/certificate.ts";
import { type HttpApiOptions, httpApi } from "../../../control/api/http/http-api-io.ts";
import { openCertificateKey, secretFor } from "../../../control/api/secret-seal.ts";
import type { Certificate } from "../../../control/api/tls-front-io.ts";
import type { BrickNode } from "../../../control/node/brick-node.ts";

/**
 * The HTTP API and the dashboard of a brick. Their code is loaded at the start: without compiled
 * code in the cache, loading it for a stranger's first request stopped all I/O for two seconds.
 */
export function httpFront(
  node: BrickNode,
  parts: Pick<HttpApiOptions, "metrics" | "publicUrl" | "watch">,
): ApiFrontOptions["http"] {
  return httpApi({ ...parts, node, random: randomBytes, isOurName: isNameOf(node) });
}

/** Provides the HTTPS certificate, and reloads it when the cluster's certificate changes. */
export function certificateOf({ control, secrets }: BrickNode): () => Certificate | null {
  let opened: Certificate | null = null;
  let record: CertificateRecord | null = null;
  return () => {
    const state = control.loggedState();
    const { certificate } = state;
    if (certificate !== record) {
      record = certificate;
      const key =
        certificate &&
        openCertificateKey(secretFor(secrets, state, certificate.sealedKey), certificate);
      opened = key === null ? null : { cert: certificate!.chain, key };
    }
    return opened;
  };
}

/** Returns a test of whether a host name belongs to this machine, brick or certificate. */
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
