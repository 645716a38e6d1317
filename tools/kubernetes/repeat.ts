import { setTimeout as sleep } from "node:timers/promises";
import { printable } from "../../brick/printable.ts";
import { failureOf } from "../endisk/command-line/failure.ts";

/**
 * Runs `step` until the process ends, and reports each fault once for as long as it lasts. It never
 * rejects, because volumes are served without Kubernetes' API server.
 */
export async function repeat(
  everyMs: number,
  step: () => Promise<void>,
  report: (fault: string) => void,
): Promise<never> {
  for (let reported = ""; ; await sleep(everyMs)) {
    const fault = await step().then(
      () => "",
      (error) => failureOf(error).text,
    );
    if (fault !== "" && fault !== reported) report(printable(fault));
    reported = fault;
  }
}
