import { createPrivateKey, generateKeyPairSync } from "node:crypto";
import type { RouteContext } from "../admin/route.ts";
import type { AdminReply } from "../api.ts";
import { readCertificate } from "../certificate.ts";
import type { Certificate } from "../resources/cluster-resources.ts";
import { timeOf } from "../resources/time-text.ts";
import { sealCertificateKey, sealIvBytes } from "../secret-seal.ts";
import { selfSignedCertificate } from "../self-signed.ts";

/** The certificate that browsers are shown, the same by every brick. */

const dayMs = 24 * 3_600_000;
/** Safari takes no certificate that is valid for more than 825 days. */
const validDays = 820;

/** What people want to know of it; null: there is none that can be read. */
export function certificateView(chain: string | null): Certificate | null {
  const certificate = chain === null ? null : readCertificate(chain);
  if (certificate === null) return null;
  const { subjectAltName = "", validToDate, fingerprint256 } = certificate;
  return {
    names: [...subjectAltName.matchAll(/(?:DNS|IP Address):([^\s,]+)/g)].map(([, name]) => name!),
    validUntil: timeOf(validToDate.getTime()),
    fingerprint: fingerprint256,
    selfSigned: certificate.checkIssued(certificate),
    pem: certificate.toString(),
  };
}

/** Makes one for these names, and has every brick show it. */
export function makeCertificate(
  context: RouteContext,
  names: readonly string[],
): Promise<AdminReply<Certificate>> {
  const keys = generateKeyPairSync("ec", { namedCurve: "P-256" });
  const nowMs = context.wallMs();
  const chain = selfSignedCertificate({
    keys,
    names: names.length > 0 ? names : ["localhost"],
    serial: context.random(16),
    // Clocks of browsers may be behind.
    fromMs: nowMs - dayMs,
    untilMs: nowMs + validDays * dayMs,
  });
  const key = keys.privateKey.export({ type: "pkcs8", format: "pem" }).toString();
  return useCertificate(context, { chain, key });
}

/** Has every brick show this certificate from now on. */
export async function useCertificate(
  { accounts, caller, clusterSecret, random }: RouteContext,
  { chain, key }: { chain: string; key: string },
): Promise<AdminReply<Certificate>> {
  const sealedKey = sealCertificateKey(clusterSecret, { chain, key }, random(sealIvBytes));
  const set = await accounts.submit({ type: "setCertificate", chain, sealedKey }, caller!.by);
  return set.ok ? { ok: true, value: certificateView(chain)! } : set;
}

/** Why browsers could not use it; null: they can. */
export function wrongCertificate(chain: string, key: string, nowMs: number): string | null {
  const certificate = readCertificate(chain);
  if (certificate === null) return "chain: this is no certificate in PEM text";
  try {
    if (!certificate.checkPrivateKey(createPrivateKey(key))) {
      return "key: this key belongs to another certificate; the first one of the chain must be yours";
    }
  } catch {
    return "key: this is no private key in PEM text without a password";
  }
  const endsMs = certificate.validToDate.getTime();
  return endsMs > nowMs ? null : `chain: this certificate ended at ${timeOf(endsMs)}`;
}
