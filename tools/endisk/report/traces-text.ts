import { traceMeanings } from "../../../brick/platform/traces.ts";
import type { ReplyOf } from "../../../control/api/client/api-call.ts";

export type BrickTraces = ReplyOf<"GET /v1/traces">;

/** The traces of the bricks as one timeline, followed by the meaning of each name in it. */
export function tracesText(bricks: readonly BrickTraces[]): string {
  const all = bricks
    .flatMap(({ brick, traces }) => traces.map((trace) => ({ brick, ...trace })))
    .sort((a, b) => Date.parse(a.firstAt) - Date.parse(b.firstAt));
  const lines = all.map(({ brick, name, facts, firstAt, lastAt, count }) => {
    const repeats = count > 1 ? ` (${count} times, until ${lastAt})` : "";
    return `${firstAt} brick ${brick}: ${name} ${facts}`.trimEnd() + repeats;
  });
  const names = new Set(all.map(({ name }) => name));
  const meanings = Object.entries(traceMeanings)
    .filter(([name]) => names.has(name))
    .map(([name, meaning]) => `# ${name}: ${meaning}`);
  const heads = bricks.map(({ brick, now }) => `# Brick ${brick} answered at ${now} by its clock.`);
  return [...heads, "", ...lines, "", ...meanings].join("\n");
}
