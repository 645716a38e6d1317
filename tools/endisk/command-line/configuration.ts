import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { bareValue } from "../../../brick/bare-value.ts";
import { readText } from "../../../control/input/read-text.ts";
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

/** The keys, and whether each takes one value or a list that is separated by blanks or commas. */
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

export interface ConfigurationFile {
  readonly path: string;
  /** Decoded leniently, so that a comment in another encoding stops no brick. */
  readonly text: string;
}

/**
 * The options that the file gives the brick in `folder`, named as Commander names them. Values are
 * not checked here.
 * @throws UsageError for the first wrong line, in any section, or for a misspelled section.
 */
export function configuredOptions(file: ConfigurationFile, folder: string): Values {
  const { common, sections } = parseConfiguration(file);
  const own = resolve(folder);
  // An ignored section could leave the brick without its master key. But one for an absent folder
  // must not stop the other bricks: its disk may have failed. `endisk doctor` warns of those.
  const isMisspelled = (name: string) =>
    name !== own && name.toLowerCase() === own.toLowerCase() && !existsSync(name);
  const misspelled = sections.keys().find(isMisspelled);
  if (misspelled !== undefined) {
    throw new UsageError(
      `${file.path}: the folder of [${misspelled}] does not exist: write [${own}]`,
    );
  }
  return { ...common, ...sections.get(own) };
}

/** `sections` are keyed by their folders. */
export function parseConfiguration(file: ConfigurationFile) {
  const { value: text, fault } = readText(Buffer.from(file.text));
  if (fault !== undefined) throw new UsageError(`${file.path} ${fault}`);
  const common: Values = {};
  const sections = new Map<string, Values>();
  let values = common;
  for (const [index, untrimmed] of text.split("\n").entries()) {
    const line = untrimmed.trim();
    if (/^(?:[#;]|$)/.test(line)) continue;
    const wrong = (why: string) => new UsageError(`${file.path}, line ${index + 1}: ${why}`);
    const section = /^\[\s*(["']?)(\/.*?)\1\s*\]\s*(?:[#;].*)?$/.exec(line)?.[2];
    if (section !== undefined) {
      if (sections.has(resolve(section))) throw wrong(`${line} is there twice`);
      values = {};
      sections.set(resolve(section), values);
      continue;
    }
    const [, givenKey, rest = ""] = /^([^\s=]+)\s*=\s*(?![\s#;])(.+)$/.exec(line) ?? [];
    const value = bareValue(rest);
    if (givenKey === undefined || value === "") throw wrong("write KEY = VALUE, or [/FOLDER]");
    const key = givenKey.toLowerCase().replaceAll("_", "-");
    if (!Object.hasOwn(configurationKeys, key)) {
      throw wrong(`"${givenKey}" is none of ${Object.keys(configurationKeys).join(", ")}`);
    }
    const name = key.replaceAll(/-(.)/g, (_, letter: string) => letter.toUpperCase());
    if (name in values) throw wrong(`${key} is there twice`);
    const isList = configurationKeys[key] === "list";
    if (!isList && /^["']/.test(value)) throw wrong(`the quotes of ${key} do not match`);
    values[name] = isList
      ? value
          .split(/[\s,]+/)
          .filter(Boolean)
          .map(bareValue)
      : value;
  }
  return { common, sections };
}
