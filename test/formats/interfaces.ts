import { readFileSync } from "node:fs";
import { openApi } from "../../control/api/http/openapi.ts";
import { routes } from "../../control/api/http/routes.ts";
import { problemTable } from "../../control/health/problem-codes.ts";
import { eventKinds } from "../../control/state/event-kinds.ts";
import { commandsUnder, fullName } from "../../tools/endisk/command-line/help.ts";
import { endiskCommands } from "../../tools/endisk/command-tree.ts";
import { exitCode } from "../../tools/exit-codes.ts";
import { scrapedMetrics } from "../docs/interfaces.ts";

/** What scripts, programs and alerts rely on. A later build may only add to it. */

/** One line for each command, option, metric, label, event, problem, exit code and chart value. */
export async function publicNames(): Promise<string[]> {
  const commands = commandsUnder(endiskCommands()).flatMap((command) => [
    fullName(command),
    ...command.options.map(({ long }) => `${fullName(command)} ${long}`),
    ...command.options
      .filter(({ defaultValue }) => typeof defaultValue === "string")
      .map(
        ({ long, defaultValue }) => `${fullName(command)} ${long} is ${defaultValue} by default`,
      ),
  ]);
  const metrics = (await scrapedMetrics()).flatMap(({ name, type, labels }) => [
    `metric ${name} ${type}`,
    ...labels.map((label) => `metric ${name} by ${label}`),
  ]);
  const events = Object.values(eventKinds).flatMap((kinds) => kinds.map((it) => `event ${it}`));
  const problems = Object.keys(problemTable).map((code) => `problem ${code}`);
  const exits = Object.entries(exitCode).map(([name, code]) => `exit ${code} ${name}`);
  return [...commands, ...metrics, ...events, ...problems, ...exits, ...chartValues()];
}

function chartValues(): string[] {
  const path = new URL("../../tools/packaging/chart/values.schema.json", import.meta.url);
  const root = JSON.parse(readFileSync(path, "utf8"));
  const namesIn = (given: Schema, at: string): string[] => {
    const schema: Schema = { ...root.definitions[given.$ref?.split("/").at(-1) ?? ""], ...given };
    if (schema.items) return namesIn(schema.items, `${at}[]`);
    const parts = Object.entries(schema.properties ?? {});
    return [at, ...parts.flatMap(([name, part]) => namesIn(part, `${at}.${name}`))];
  };
  return namesIn(root, "chart .Values");
}

/** The OpenAPI description without its prose, which may change. */
export async function apiDescription(): Promise<ApiDescription> {
  const text = JSON.stringify(await openApi(routes, async () => {}), (key, value) =>
    (key === "description" || key === "summary") && typeof value === "string" ? undefined : value,
  );
  return JSON.parse(text);
}

interface Schema {
  readonly $ref?: string;
  readonly type?: string | string[];
  readonly const?: unknown;
  readonly enum?: unknown[];
  readonly default?: unknown;
  readonly properties?: Record<string, Schema>;
  readonly required?: string[];
  readonly items?: Schema;
  readonly additionalProperties?: Schema | boolean;
  readonly allOf?: Schema[];
  readonly anyOf?: Schema[];
  readonly oneOf?: Schema[];
}

type Body = { readonly content?: Record<string, { readonly schema?: Schema }> };

interface Operation {
  readonly parameters?: { name: string; required?: boolean; schema: Schema }[];
  readonly requestBody?: Body;
  readonly responses: Record<string, Body>;
}

export interface ApiDescription {
  readonly paths: Record<string, Record<string, Operation>>;
  readonly components: { readonly schemas: Record<string, Schema> };
}

/** What would break a client that was written for `before`. Empty if `after` only adds to it. */
export function breakingChanges(before: ApiDescription, after: ApiDescription): string[] {
  const [old, now] = [factsOf(before), factsOf(after)];
  const isNeededAnew = (fact: string) => {
    const [, parent] = /^(.*)\.[^.]+ must be given$/.exec(fact) ?? [];
    return parent !== undefined && old.has(`${parent} exists`) && !old.has(fact);
  };
  const lost = [...old].filter((fact) => !now.has(fact) && !fact.endsWith(" must be given"));
  return [...lost.map((fact) => `no longer: ${fact}`), ...[...now].filter(isNeededAnew)];
}

/** Sentences such as "GET /v1/volumes reply 200.items[].name is always there". */
function factsOf({ paths, components }: ApiDescription): Set<string> {
  const facts = new Set<string>();
  const add = (at: string, given: Schema, isInput: boolean, within: readonly string[] = []) => {
    const name = given.$ref?.split("/").at(-1) ?? "";
    facts.add(`${at} exists`);
    if (name && within.includes(name)) return;
    const schema = { ...components.schemas[name], ...given };
    const inner = (step: string, part: Schema) => add(at + step, part, isInput, [...within, name]);
    for (const type of [schema.type ?? []].flat()) facts.add(`${at} may be ${type}`);
    for (const value of schema.enum ?? [schema.const ?? []].flat()) {
      facts.add(`${at} may be ${JSON.stringify(value)}`);
    }
    if (schema.default !== undefined) {
      facts.add(`${at} is ${JSON.stringify(schema.default)} by default`);
    }
    for (const field of schema.required ?? []) {
      facts.add(`${at}.${field} ${isInput ? "must be given" : "is always there"}`);
    }
    for (const [field, part] of Object.entries(schema.properties ?? {})) inner(`.${field}`, part);
    for (const part of schema.allOf ?? schema.anyOf ?? schema.oneOf ?? []) inner("", part);
    if (schema.items) inner("[]", schema.items);
    if (typeof schema.additionalProperties === "object") inner(".*", schema.additionalProperties);
  };
  const addBody = (at: string, body: Body | undefined, isInput: boolean) => {
    for (const { schema = {} } of Object.values(body?.content ?? {})) add(at, schema, isInput);
  };
  for (const [path, operations] of Object.entries(paths)) {
    for (const [method, { parameters = [], ...bodies }] of Object.entries(operations)) {
      const route = `${method.toUpperCase()} ${path}`;
      const properties = Object.fromEntries(parameters.map(({ name, schema }) => [name, schema]));
      const required = parameters.filter((it) => it.required).map(({ name }) => name);
      add(`${route} input`, { properties, required }, true);
      addBody(`${route} input`, bodies.requestBody, true);
      for (const [status, body] of Object.entries(bodies.responses)) {
        addBody(`${route} reply ${status}`, body, false);
      }
    }
  }
  return facts;
}
