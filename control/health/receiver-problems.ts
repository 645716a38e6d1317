import type { Finding, HealthInput } from "./health-input.ts";

/** Reports the receivers of notifications to which deliveries keep failing. */
export function receiverProblems({ state }: HealthInput): Finding[] {
  return (state.receivers ?? []).flatMap(({ name, failure }): Finding[] => {
    if (failure === undefined) return [];
    return [
      {
        code: "receiver_failing",
        concerns: { receivers: [name] },
        subject: `receiver ${name}`,
        what: `notifications to ${name} fail: ${failure.why}`,
        sinceMs: failure.sinceMs,
        doing: "END tries again while it has something to send",
        advice: `check that every brick can reach it, and run \`endisk notify test ${name}\``,
      },
    ];
  });
}
