import { readCertificate } from "../../api/certificate.ts";
import type { Finding, HealthInput } from "../health-input.ts";

/** The warning begins this long before the certificate expires. */
export const certificateWarnMs = 30 * 24 * 3_600_000;

/** Reports a dashboard certificate that is unreadable, has expired or expires soon. */
export function certificateProblems({ state, wallMs }: HealthInput): Finding[] {
  if (state.certificate === null) return [];
  const ends = readCertificate(state.certificate.chain)?.validToDate;
  const leftMs = ends === undefined ? 0 : ends.getTime() - wallMs;
  if (leftMs > certificateWarnMs) return [];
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
