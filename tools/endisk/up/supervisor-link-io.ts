import { CommandError, exitCode } from "../../exit-codes.ts";
import { type BrickStartCode, BrickStartError } from "../command-line/brick-options.ts";
import { UsageError } from "../command-line/options.ts";
import type { Begin, TakeFault, ToStarter, ToSupervisor } from "./up-messages.ts";

/** Lets the short-lived setup process of `endisk up` control the supervisor process. */
export class SupervisorLink {
  readonly #started = new Set<number>();
  readonly #died = new Set<number>();
  readonly #gone = new Set<number>();
  #whenTaken: (fault: TakeFault | null) => void = () => {};

  constructor() {
    if (process.send === undefined) {
      throw new UsageError("--supervised is what `endisk up` gives to a process of its own");
    }
    process.on("message", (message: ToStarter) => {
      if (message.is === "died") this.#noteDeath(message);
      else this.#whenTaken(message.fault);
    });
    process.on("disconnect", () => process.exit(exitCode.failed));
    // Ignore these signals. The supervisor gets them too, and ends this process.
    for (const signal of ["SIGINT", "SIGHUP"] as const) process.on(signal, () => {});
  }

  /** Reserves the cluster's folder for the supervisor; rejects as `takePidFile` does. */
  take(pidFile: string): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#whenTaken = (fault) => {
        if (fault === null) return resolve();
        const { name, message, code } = fault;
        if (name === "BrickStartError") {
          reject(new BrickStartError(code as BrickStartCode, message));
        } else {
          reject(Object.assign(new Error(message), fault));
        }
      };
      this.#tell({ is: "take", pidFile });
    });
  }

  begin(begin: Begin): void {
    this.#tell({ is: "begin", ...begin });
  }

  start(number: number, args: readonly string[]): void {
    this.#started.add(number);
    this.#tell({ is: "start", brick: { number, args } });
  }

  /** Stops a brick for good. */
  drop(number: number): void {
    this.#tell({ is: "drop", number });
  }

  /** Whether the brick runs or will be restarted. */
  isKept(number: number): boolean {
    return !this.#gone.has(number);
  }

  /** The bricks that still run in the process that was first started for them. */
  unbroken(): number[] {
    return [...this.#started].filter((number) => !this.#died.has(number));
  }

  /** Throws if no brick is left, rather than wait forever. */
  #noteDeath({ number, isGone }: { number: number; isGone: boolean }): void {
    this.#died.add(number);
    if (!isGone) return;
    this.#gone.add(number);
    if (this.#gone.size < this.#started.size) return;
    const why = "no brick is left running; the messages above say why";
    throw new CommandError(exitCode.failed, why);
  }

  #tell(message: ToSupervisor): void {
    process.send!(message);
  }
}
