import type { X509Certificate } from "node:crypto";
import { z } from "zod";
import { brickHosts, namesOf, readCertificate } from "../../api/certificate.ts";
import { listText } from "../../state/counted-text.ts";
import type { Finding, HealthInput } from "../health-input.ts";

/** The warning begins this long before the certificate expires. */
export const certificateWarnMs = 30 * 24 * 3_600_000;
const ipAddress = z.union([z.ipv4(), z.ipv6()]);

/** Reports a dashboard certificate that is unreadable, expires soon, or lacks an address. */
export function certificateProblems({ state, wallMs }: HealthInput): Finding[] {
  if (state.certificate === null) return [];
  const certificate = readCertificate(state.certificate.chain);
  const ends = certificate?.validToDate;
  const leftMs = ends === undefined ? 0 : ends.getTime() - wallMs;
  if (leftMs > certificateWarnMs) return missingNames(certificate!, brickHosts(state));
  const when = `${leftMs > 0 ? "expires" : "expired"} on ${ends?.toISOString().slice(0, 10)}`;
  return [
    {
      code: "certificate_ends",
      subject: "cluster",
      what: `the certificate for browsers ${ends === undefined ? "cannot be read" : when}`,
      sinceMs: 0,
      doing:
        "hosts are not affected; browsers on other machines refuse the dashboard without a valid one",
      advice: "`endisk certificate set` with a new one, or `endisk certificate make`",
    },
  ];
}

/** An authority's certificate is not judged: it is for names that END does not know. */
function missingNames(certificate: X509Certificate, hosts: readonly string[]): Finding[] {
  const isAddress = (host: string) => ipAddress.safeParse(host).success;
  const missing = [...new Set(hosts)].filter(
    (host) => !(isAddress(host) ? certificate.checkIP(host) : certificate.checkHost(host)),
  );
  if (missing.length === 0 || !certificate.checkIssued(certificate)) return [];
  const kept = namesOf(certificate).filter((name) => !isAddress(name));
  const command = ["endisk certificate make", ...kept].join(" --name ");
  return [
    {
      code: "certificate_names",
      subject: "cluster",
      what: `the certificate for browsers is not valid for ${listText(missing)}`,
      sinceMs: 0,
      doing: "it keeps the certificate, because programs may trust exactly this one",
      advice: `\`${command}\`, and give the new one to those programs`,
    },
  ];
}
