import fs from "node:fs";
import { basename, dirname } from "node:path";
import { refusePlantedLinks } from "../../brick/platform/linux/foreign-names-io.ts";

/**
 * Between the check of a path and its use, another user can replace a folder in it with a link. So
 * a command opens its output's folder once, checks that descriptor, and then goes only through it.
 */

/** O_PATH of open(2), which Node.js lacks. It needs no right to read, and wakes no device. */
const pathOnly = 0o10000000;

/** A file or folder that stays the same, whatever becomes of its name. */
export class HeldName {
  /** Leads to it until this is disposed of. */
  readonly path: string;
  readonly #given: string;
  readonly #file: number;

  /** @throws As `refusePlantedLinks`. */
  constructor(given: string) {
    this.#given = given;
    this.#file = fs.openSync(given, pathOnly);
    this.path = `/proc/self/fd/${this.#file}`;
    try {
      refusePlantedLinks(given, this.#file);
    } catch (error) {
      fs.closeSync(this.#file);
      throw error;
    }
  }

  /** Makes the error name the path that the user has given. */
  explain(error: unknown): unknown {
    if (!(error instanceof Error) || !error.message.includes(this.path)) return error;
    const shown = (text?: string) => text?.replaceAll(this.path, () => this.#given);
    const { message, path } = error as NodeJS.ErrnoException;
    return Object.assign(error, { message: shown(message), path: shown(path) });
  }

  [Symbol.dispose](): void {
    fs.closeSync(this.#file);
  }
}

/** A new file with mode 0600, at a path that the user has given. `write` or `remove` closes it. */
export class NewFile {
  readonly #held = new DisposableStack();
  readonly #path: string;
  readonly #file: number;

  /** @throws As `refusePlantedLinks`, and with the code EEXIST. */
  constructor(given: string) {
    const folder = this.#held.use(new HeldName(dirname(given)));
    this.#path = `${folder.path}/${basename(given)}`;
    try {
      this.#file = this.#held.adopt(fs.openSync(this.#path, "wx", 0o600), fs.closeSync);
    } catch (error) {
      this.#held.dispose();
      throw folder.explain(error);
    }
  }

  /** Writes and flushes the whole content. Removes the file, and throws, if that fails. */
  write(content: string | Buffer): void {
    try {
      fs.writeFileSync(this.#file, content);
      fs.fsyncSync(this.#file);
    } catch (error) {
      this.remove();
      throw error;
    }
    this.#held.dispose();
  }

  remove(): void {
    fs.unlinkSync(this.#path);
    this.#held.dispose();
  }
}
