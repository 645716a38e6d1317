import { z } from "zod";
import type { MessageRow } from "../../brick/rpc/message.ts";
import { commandTable } from "../../control/state/cluster-machine.ts";
import { brickMessages, siteMessages } from "../formats/message-table.ts";
import { codeFiles } from "../testing/source-files.ts";
import { code, page, table } from "./markdown.ts";

/** The pages that list the messages and the commands of the cluster state, for docs/formats.md. */

/** Finds declarations in the product by a pattern, whose one group is the name. */
function declarations(pattern: string): Map<string, { link: string; summary: string }> {
  const commented = new RegExp(`(?:/\\*\\*((?:[^*]|\\*(?!/))*)\\*/)?\\n${pattern}`, "g");
  const product = codeFiles.filter(({ path }) => /^(?:brick|control)\//.test(path));
  return new Map(
    product.flatMap(({ path, text }) =>
      [...text.matchAll(commented)].map(([, comment = "", name]) => {
        const [summary] = comment
          .replaceAll(/\s*\n +\*?\s*/g, " ")
          .trim()
          .split(/(?<=\.) /);
        return [name!, { link: `[${code(name!)}](../../${path})`, summary: summary! }] as const;
      }),
    ),
  );
}

/** The messages that the product's sources declare, by name. */
export function declaredMessages() {
  return declarations("(?:export )?const (\\w+?)(?:Message)? = message\\(");
}

function fieldsText(fields: z.ZodRawShape): string {
  return Object.entries(fields)
    .map(([name, schema]) => code(z.safeParse(schema, undefined).success ? `${name}?` : name))
    .join(" ");
}

/** An object with more fields than this is described by its source alone. */
const listedFieldsMax = 6;

function bodyText(body: MessageRow["reply"]): string {
  if (body === undefined) return "none";
  const { schema } = body;
  if (schema === undefined) return "bytes";
  const isSmall =
    schema instanceof z.ZodObject && Object.keys(schema.shape).length <= listedFieldsMax;
  return isSmall ? `JSON ${fieldsText(schema.shape) || code("{}")}` : "JSON";
}

export function messagesPage(): string {
  const declared = declaredMessages();
  const tableOf = (rows: Record<string, MessageRow>) =>
    table(
      ["type", "name", "level", "timeout, ms", "request", "reply", "purpose"],
      Object.entries(rows).map(([name, { type, level, timeoutMs = "", request, reply }]) => {
        const { link, summary } = declared.get(name)!;
        return [type, link, level, timeoutMs, bodyText(request), bodyText(reply), summary].map(
          String,
        );
      }),
    );
  return page(
    "Messages",
    "Each name links to its declaration. [Formats](../formats.md#8-message-bodies) has the layout of\n" +
      "the bodies that are bytes. A request without a timeout has the deadline of its sender.",
    "## Between bricks",
    tableOf(brickMessages),
    "## Between sites",
    tableOf(siteMessages),
  );
}

export function stateCommandsPage(): string {
  const declared = declarations("  (\\w+): (?:plain|leader|adding)Command\\(");
  const rows = Object.entries(commandTable).map(([type, { fields, isLeaderOnly }]) => [
    declared.get(type)!.link,
    isLeaderOnly ? "leader" : "any brick",
    fieldsText(fields),
  ]);
  return page(
    "Commands of the cluster state",
    "Raft replicates these commands, each in an [envelope](../formats.md#85-commands). A type links to\n" +
      "its schema. A field with `?` may be absent.",
    table(["type", "proposed by", "fields"], rows),
  );
}
