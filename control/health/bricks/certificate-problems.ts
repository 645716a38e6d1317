import type { X509Certificate } from "node:crypto";
import { isAddress, missingHosts, namesOf, readCertificate } from "../../api/certificate.ts";
import { listText } from "../../state/counted-text.ts";
import type { Finding, HealthInput } from "../health-input.ts";

/** The warning begins this long before the certificate expires. */
export const certificateWarnMs = 30 * 24 * 3_600_000;

/** Reports a dashboard certificate that is unreadable, not valid for long, or lacks an address. */
export function certificateProblems({ state, wallMs }: HealthInput): Finding[] {
  if (state.certificate === null) return [];
  const certificate = readCertificate(state.certificate.chain);
  const ends = certificate?.validToDate;
  const leftMs = ends === undefined ? 0 : ends.getTime() - wallMs;
  const begins = certificate?.validFromDate;
  const isEarly = begins !== undefined && wallMs < begins.getTime();
  if (!isEarly && leftMs > certificateWarnMs)
    return missingNames(certificate!, missingHosts(certificate!, state));
  const when = isEarly
    ? `is not valid before ${begins.toISOString().slice(0, 10)}`
    : `${leftMs > 0 ? "expires" : "expired"} on ${ends?.toISOString().slice(0, 10)}`;
  return [
    {
      code: "certificate_ends",
      concerns: { certificates: ["browsers"] },
      subject: "cluster",
      what: `the certificate for browsers ${ends === undefined ? "cannot be read" : when}`,
      sinceMs: 0,
      doing:
        "hosts are not affected; browsers on other machines refuse the dashboard without a valid one",
      advice: "`endisk certificate set` with a new one, or `endisk certificate make`",
    },
  ];
}

/**
 * Judges only an operator's self-signed certificate. The cluster's own follows the bricks, and an
 * authority's is for names that END does not know.
 */
function missingNames(certificate: X509Certificate, missing: readonly string[]): Finding[] {
  if (missing.length === 0 || !certificate.checkIssued(certificate)) return [];
  const kept = namesOf(certificate).filter((name) => !isAddress(name));
  const command = ["endisk certificate make", ...kept].join(" --name ");
  return [
    {
      code: "certificate_names",
      concerns: { certificates: ["browsers"] },
      subject: "cluster",
      what: `the certificate for browsers is not valid for ${listText(missing)}`,
      sinceMs: 0,
      doing: "it keeps the certificate, because programs may trust exactly this one",
      advice: `\`${command}\`, and give the new one to those programs`,
    },
  ];
}
