import { createPrivateKey, generateKeyPairSync } from "node:crypto";
import { pemCertificates } from "../../state/accounts/account-schema.ts";
import type { Admin } from "../admin/admin.ts";
import { brickHosts, chainFor, namesOf, ownRootOf, readCertificate } from "../certificate.ts";
import type { Certificate } from "../resources/cluster-resources.ts";
import { timeOf } from "../resources/fields.ts";
import { sealCertificateKey, sealIvBytes } from "../secret-seal.ts";
import { selfSignedCertificate } from "../self-signed.ts";

/** Manages the TLS certificate that all bricks present to browsers. */

const dayMs = 24 * 3_600_000;
/** Safari rejects certificates that are valid for more than 825 days. */
const validDays = 820;

export function currentCertificate({ node }: Admin): Certificate | null {
  return certificateView(node.control.loggedState().certificate?.chain ?? null);
}

/** Null if there is no certificate, or it cannot be parsed. */
export function certificateView(chain: string | null): Certificate | null {
  const certificate = chain === null ? null : readCertificate(chain);
  if (certificate === null) return null;
  const { validToDate, fingerprint256 } = certificate;
  const root = ownRootOf(chain!);
  return {
    names: namesOf(certificate),
    validUntil: timeOf(validToDate.getTime()),
    fingerprint: fingerprint256,
    selfSigned: root !== null || certificate.checkIssued(certificate),
    pem: (root ?? certificate).toString(),
  };
}

/** Creates and installs a self-signed certificate for the bricks' addresses and `more` names. */
export async function makeCertificate(admin: Admin, more: readonly string[]): Promise<Certificate> {
  return useCertificate(admin, await selfSigned(admin, more));
}

/** A new self-signed certificate with its key, which is not installed yet. */
export async function selfSigned(admin: Admin, more: readonly string[]) {
  const names = [...brickHosts(admin.state), ...more];
  const keys = generateKeyPairSync("ec", { namedCurve: "P-256" });
  const nowMs = await admin.agreedWallMs();
  const root = selfSignedCertificate({
    place: "root",
    keys,
    names: names.length > 0 ? more : ["localhost"],
    serial: admin.deps.random(16),
    // Start the validity a day early, in case a browser's clock is slow.
    fromMs: nowMs - dayMs,
    untilMs: nowMs + validDays * dayMs,
  });
  const key = keys.privateKey.export({ type: "pkcs8", format: "pem" }).toString();
  const chain = chainFor(admin.state, readCertificate(root)!, key, admin.deps.random(16));
  return { chain, key };
}

/** Installs a certificate for all bricks. */
export async function useCertificate(
  admin: Admin,
  given: { chain: string; key: string },
): Promise<Certificate> {
  const command = certificateCommand(admin, given);
  await admin.change(command);
  return certificateView(command.chain)!;
}

export function certificateCommand(admin: Admin, given: { chain: string; key: string }) {
  const { random } = admin.deps;
  // The chain is stored unsealed, and many PEM files also hold the private key.
  const chain = `${pemCertificates(given.chain).join("\n")}\n`;
  const { key } = given;
  const sealedKey = sealCertificateKey(admin.clusterSecret, { chain, key }, random(sealIvBytes));
  return { type: "setCertificate", chain, sealedKey } as const;
}

/** Why browsers could not use this certificate and key, or null if they can. */
export function wrongCertificate(chain: string, key: string, nowMs: number): string | null {
  const certificate = readCertificate(pemCertificates(chain)[0] ?? "");
  if (certificate === null) return "chain: this is not a certificate in PEM text";
  try {
    if (!certificate.checkPrivateKey(createPrivateKey(key))) {
      return "key: this key belongs to another certificate; the first one of the chain must be yours";
    }
  } catch {
    return "key: this is not a private key in PEM text without a password";
  }
  const expiresMs = certificate.validToDate.getTime();
  return expiresMs > nowMs ? null : `chain: this certificate expired at ${timeOf(expiresMs)}`;
}
