import { setTimeout as sleep } from "node:timers/promises";
import { printableJson } from "../../../brick/printable.ts";
import type {
  FieldsOf,
  InputOf,
  ReplyOf,
  RouteName,
} from "../../../control/api/client/api-call.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { timeText } from "../command-line/health-text.ts";
import { showAgain } from "../command-line/screen-io.ts";
import { type AdminOptions, ask } from "./admin.ts";

const watchEveryMs = 2000;

/**
 * Shows a route's reply again and again, even while the cluster is unreachable; with --json, one
 * reply a line. It ends when its reader has left, as `head` does.
 */
export async function watchRoute<Name extends RouteName>(
  options: AdminOptions,
  route: Name,
  fields: InputOf<Name>,
  text: (reply: ReplyOf<Name>) => string,
): Promise<void> {
  let hasReader = true;
  process.stdout.once("error", () => {
    hasReader = false;
  });
  while (hasReader) {
    try {
      const reply = await ask(options, route, ...([fields] as FieldsOf<Name>));
      if (options.json === true) process.stdout.write(`${printableJson(reply, 0)}\n`);
      else showAgain(text(reply));
    } catch (error) {
      if (!(error instanceof CommandError) || error.exit !== exitCode.unavailable) throw error;
      if (options.json !== true) showAgain(`${timeText(Date.now())}\n\n${error.message}`);
    }
    await sleep(watchEveryMs);
  }
}
