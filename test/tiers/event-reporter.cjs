/**
 * A reporter for node:test. It writes one `TestEvent` (run-jobs.ts) for each test, as a line of
 * JSON, and a last one when all tests have ended.
 *
 * @param {AsyncIterable<import("node:test/reporters").TestEvent>} events
 */
module.exports = async function* reportEvents(events) {
  for await (const { type, data } of events) {
    if (type === "test:summary") yield lineOf("ended", "");
    if (type !== "test:pass" && type !== "test:fail") continue;
    if (data.skip) yield lineOf("skipped", `${data.name}: ${data.skip}`);
    else if (data.todo) yield lineOf("failed", `${data.name}: the test is unfinished`);
    else if (type === "test:fail") {
      const error = data.details.error.cause ?? data.details.error;
      yield lineOf("failed", `${data.name}\n${error instanceof Error ? error.stack : error}`);
    } else if (data.details.type !== "suite") yield lineOf("passed", data.name);
  }
};

/** @type {(outcome: string, text: string) => string} */
const lineOf = (outcome, text) => `${JSON.stringify({ outcome, text })}\n`;
