import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { root } from "../testing/source-files.ts";
import { referencePages } from "./reference.ts";

/** `npm run docs`: writes the generated pages of the reference. */

for (const [path, text] of Object.entries(await referencePages())) {
  writeFileSync(join(root, path), text);
  process.stdout.write(`${path}\n`);
}
