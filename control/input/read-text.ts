import { isUtf8 } from "node:buffer";
import type { Reading } from "./read-number.ts";

/** Reads a file that a person has saved: without a byte order mark, and with LF as its line end. */
export function readText(bytes: Buffer): Reading<string> {
  if (!isUtf8(bytes) || bytes.includes(0)) {
    return { fault: "is not UTF-8 text; if it is UTF-16, save it as UTF-8" };
  }
  return { value: new TextDecoder().decode(bytes).replace(/\r\n?/g, "\n") };
}
