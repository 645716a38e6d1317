import { fencedHosts, fenceTexts } from "../../state/hosts/fenced-hosts.ts";
import { ofVolumes } from "../concerns.ts";
import { type Finding, type HealthInput, notedAt } from "../health-input.ts";

/** Reports the hosts that have access to a volume, and stay out until an operator acts. */
export function fenceProblems(facts: HealthInput): Finding[] {
  return fencedHosts(facts.state).map((fenced): Finding => {
    const subject = `volume ${fenced.volume.name}`;
    return {
      code: "host_fenced",
      concerns: ofVolumes([fenced.volume]),
      subject,
      ...fenceTexts(fenced),
      sinceMs: notedAt(facts, "host_fenced", subject),
      doing: "logins that could carry old writes are refused, also after a reboot",
    };
  });
}
