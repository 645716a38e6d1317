import { z } from "zod";
import type { Clock } from "../../brick/platform/platform.ts";
import type { Calls } from "../../brick/rpc/calls.ts";
import { json, message } from "../../brick/rpc/message.ts";
import type { BrickNumber } from "../../brick/sizes.ts";

/**
 * Installing a package restarts nothing, or all machines might restart at once. Each brick reports
 * the build that is installed on its machine, and restarts into it when another brick asks.
 */

/** A build, and the feature levels that it knows. Packages have this as `build.json`. */
export const installedBuild = z.object({
  build: z.string().max(100),
  levels: z.object({ oldest: z.int(), newest: z.int() }),
});
export type InstalledBuild = z.infer<typeof installedBuild>;

/** What runs a brick: the package with its service manager, or `endisk up`. */
export interface Installation {
  /** The build that the brick would run after a restart, or undefined if that is not known. */
  build(): InstalledBuild | undefined;
  /** Stops the brick cleanly, and has it started again. */
  restart(): void;
}

/** The time for replies to leave: to the asking brick, and from this one to the API's caller. */
const restartAfterMs = 500;

/** Asks a brick to restart into the build that is installed on its machine. */
export const brickRestartMessage = message({
  type: 64,
  level: 1,
  request: json(z.object({})),
  reply: json(z.object({})),
  timeoutMs: 1500,
});

export function serveRestart(calls: Calls, clock: Clock, installation: Installation): void {
  calls.handle(brickRestartMessage, (_request, reply) => {
    reply({});
    clock.after(restartAfterMs, () => installation.restart());
  });
}

/** Resolves to false if the brick does not answer. It may restart all the same. */
export async function askRestart(calls: Calls, brick: BrickNumber): Promise<boolean> {
  return (await calls.request(brick, brickRestartMessage, {})) !== null;
}
