import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Machines } from "../harness/real-cluster-io.ts";
import { runTool } from "../harness/run-tool-io.ts";
import { CannotRun } from "./scenarios.ts";

/** Runs bricks with sick-disk.c. They share one real disk, so they are of one device class. */
export class SickDisks implements Machines {
  readonly #folder = mkdtempSync(join(tmpdir(), "endisk-sick-"));
  readonly #library = join(this.#folder, "sick-disk.so");

  static async make(): Promise<SickDisks> {
    const disks = new SickDisks();
    const args = ["-shared", "-fPIC", "-o", disks.#library, `${import.meta.dirname}/sick-disk.c`];
    const { code, output } = await runTool("env", ["gcc", ...args]);
    if (code === 0) return disks;
    disks.dispose();
    throw new CannotRun(`cannot compile sick-disk.c: ${output}`);
  }

  host(): string {
    return "127.0.0.1";
  }

  command(brick: number): string[] {
    const controls = [`SICK_DISK=${this.#folder}/${brick}`, `TEAR_WRITE=${this.#tearFile(brick)}`];
    return ["env", `LD_PRELOAD=${this.#library}`, ...controls];
  }

  #tearFile(brick: number): string {
    return `${this.#folder}/${brick}.tear`;
  }

  /** Tears the next large batch of the brick's log, and stops its process. */
  tearNextWrite(brick: number): void {
    writeFileSync(this.#tearFile(brick), "");
  }

  hasTorn(brick: number): boolean {
    return !existsSync(this.#tearFile(brick));
  }

  stopTearing(brick: number): void {
    rmSync(this.#tearFile(brick), { force: true });
  }

  delayWrites(brick: number, delayMs: number): void {
    writeFileSync(`${this.#folder}/${brick}`, Buffer.alloc(delayMs));
  }

  dispose(): void {
    rmSync(this.#folder, { recursive: true, force: true });
  }
}
