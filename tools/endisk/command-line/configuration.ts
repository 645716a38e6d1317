import { resolve } from "node:path";
import { UsageError } from "./options.ts";

/**
 * systemd starts every brick with the same command line, so options come from a file. Its keys are
 * options of `endisk brick`. A section holds for one folder, and overrides the lines before the
 * first section, which hold for all:
 *
 *     memory = 2GiB
 *     [/srv/disk1]
 *     site-listen = 10.0.0.1:3340
 */

export const configurationPath = "/etc/endisk/endisk.conf";

/** The keys, and whether each takes one value or a list that is separated by blanks. */
export const configurationKeys: Readonly<Record<string, "one" | "list">> = {
  memory: "one",
  "master-key-file": "one",
  "peer-encryption": "one",
  "log-level": "one",
  machine: "one",
  domain: "one",
  "device-class": "one",
  capacity: "one",
  index: "one",
  listen: "one",
  portal: "one",
  announce: "one",
  api: "one",
  peer: "list",
  "public-url": "one",
  "trusted-proxy": "list",
  "site-listen": "one",
  "site-advertise": "one",
};

type Values = Record<string, string | string[]>;

/**
 * The options that the `text` of the file at `path` gives the brick in `folder`, named as Commander
 * names them. Values are not checked here.
 * @throws UsageError with the number of the first wrong line, in any section.
 */
export function configuredOptions(file: { path: string; text: string }, folder: string): Values {
  const common: Values = {};
  const sections = new Map<string, Values>();
  let values = common;
  for (const [index, untrimmed] of file.text.split("\n").entries()) {
    const line = untrimmed.trim();
    if (line === "" || line.startsWith("#")) continue;
    const wrong = (why: string) => new UsageError(`${file.path}, line ${index + 1}: ${why}`);
    const section = /^\[(\/.*)\]$/.exec(line)?.[1];
    if (section !== undefined) {
      if (sections.has(resolve(section))) throw wrong(`${line} is there twice`);
      values = {};
      sections.set(resolve(section), values);
      continue;
    }
    const [, key, value] = /^(\S+?)\s*=\s*(.+)$/.exec(line) ?? [];
    if (key === undefined || value === undefined) throw wrong("write KEY = VALUE, or [/FOLDER]");
    if (!Object.hasOwn(configurationKeys, key)) {
      throw wrong(`"${key}" is none of ${Object.keys(configurationKeys).join(", ")}`);
    }
    const name = key.replaceAll(/-(.)/g, (_, letter: string) => letter.toUpperCase());
    if (name in values) throw wrong(`${key} is there twice`);
    values[name] = configurationKeys[key] === "list" ? value.split(/\s+/) : value;
  }
  return { ...common, ...sections.get(resolve(folder)) };
}
