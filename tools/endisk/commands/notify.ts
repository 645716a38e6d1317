import type { Command } from "commander";
import { z } from "zod";
import { exactDurationText } from "../../../brick/metrics/duration-text.ts";
import type { Receiver } from "../../../control/api/receivers/receiver-routes.ts";
import {
  afterSeconds,
  mailAddress,
  mailFields,
  receiverName,
} from "../../../control/state/receivers/receiver-commands.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { readSecretLine, readTextFile } from "../client/store-secrets-io.ts";
import { withExamples } from "../command-line/help.ts";
import {
  parseOption,
  parseOptional,
  reachedAddressSchema,
  UsageError,
} from "../command-line/options.ts";
import { resourceTable } from "../command-line/resource-table.ts";
import { durationSchema } from "../command-line/time-options.ts";
import { type AdminOptions, ask, askAndPrint, print, withClusterOptions } from "./admin.ts";

type Given = "webhookFile" | "format" | "heartbeatFile" | "smtp" | "from" | "tls" | "user";
type AddOptions = AdminOptions &
  Partial<Record<Given | "helo" | "passwordFile" | "after" | "caFile", string>> & { to?: string[] };

const formatSchema = z.enum(["json", "slack", "ntfy"], { error: "must be json, slack or ntfy" });
const afterSchema = durationSchema.transform((spanMs) => spanMs / 1000).pipe(afterSeconds);

export function addNotify(endisk: Command): void {
  const notify = withExamples(
    endisk.command("notify"),
    ["endisk notify add ops --webhook-file url.txt --format slack", "to a chat"],
    ["endisk notify add mail --smtp mail.example.org:587 --to ops@example.org", "by mail"],
    ["endisk notify add alive --heartbeat-file url.txt", "for a dead cluster"],
  );
  const verb = (usage: string, description: string) =>
    withClusterOptions(notify.command(usage).description(description));
  verb("add <NAME>", "Add a receiver: a webhook, mail or a heartbeat")
    .option("--webhook-file <FILE>", "private file with a webhook's URL; - is standard input")
    .option("--format <FORMAT>", "of the webhook: json (default), slack or ntfy")
    .option("--heartbeat-file <FILE>", "private file with a URL to call every minute")
    .option("--smtp <HOST:PORT>", "mail server")
    .option("--to <ADDRESS...>", "recipients of the mail")
    .option("--from <ADDRESS>", "its sender (default: the first recipient)")
    .option("--tls <MODE>", "starttls, implicit or off (default: implicit on port 465)")
    .option("--user <LOGIN>", "login at the mail server (default: the sender)")
    .option("--password-file <FILE>", "private file with its password; - is standard input")
    .option("--helo <HOST>", "name in EHLO (default: the machine's full name, or its address)")
    .option("--after <TIME>", "how long a problem must last (default: 2m)")
    .option("--ca-file <FILE>", "PEM certificates to trust instead of the public authorities")
    .action(add);
  verb("list", "List the receivers").action((options: AdminOptions) =>
    askAndPrint(options, "GET /v1/receivers", {}, ({ items }) => receiversText(items)),
  );
  verb("test <NAME>", "Send a test message").action(sendTest);
  verb("remove <NAME>", "Remove a receiver").action((given: string, options: AdminOptions) => {
    const name = parseOption("NAME", given, receiverName);
    const text = `receiver ${name} is removed`;
    return askAndPrint(options, "POST /v1/receivers/{name}/remove", { name }, () => text);
  });
}

async function add(given: string, options: AddOptions): Promise<void> {
  const { webhookFile, heartbeatFile, smtp, caFile } = options;
  const name = parseOption("NAME", given, receiverName);
  if ([webhookFile, heartbeatFile, smtp].filter((way) => way !== undefined).length !== 1) {
    throw new UsageError("give one of --webhook-file, --smtp and --heartbeat-file");
  }
  const input = {
    name,
    afterSeconds: parseOptional("--after", options.after, afterSchema) ?? undefined,
    ca: caFile === undefined ? undefined : readTextFile("--ca-file", caFile),
    ...(smtp === undefined ? webInput(options) : mailInput(options)),
  };
  const text = `receiver ${name} is added; try it with \`endisk notify test ${name}\``;
  await askAndPrint(options, "POST /v1/receivers", input, () => text);
}

function webInput(options: AddOptions) {
  const { webhookFile, heartbeatFile, format = "json" } = options;
  if (heartbeatFile !== undefined) {
    return { kind: "heartbeat", url: readSecretLine("--heartbeat-file", heartbeatFile) } as const;
  }
  const kind = parseOption("--format", format, formatSchema);
  return { kind, url: readSecretLine("--webhook-file", webhookFile!) };
}

function mailInput(options: AddOptions) {
  const { passwordFile } = options;
  if (options.to === undefined) throw new UsageError("--to ADDRESS is missing");
  const to = options.to.map((address) => parseOption("--to", address, mailAddress));
  const from = parseOptional("--from", options.from, mailAddress) ?? to[0]!;
  const password = passwordFile && readSecretLine("--password-file", passwordFile);
  const mail = {
    server: parseOption("--smtp", options.smtp, reachedAddressSchema),
    tls: parseOptional("--tls", options.tls, mailFields.tls) ?? undefined,
    helo: parseOptional("--helo", options.helo, mailFields.helo) ?? undefined,
    ...{ to, from, user: options.user ?? (password && from) },
  };
  return { kind: "mail", mail, password } as const;
}

async function sendTest(given: string, options: AdminOptions): Promise<void> {
  const name = parseOption("NAME", given, receiverName);
  const reply = await ask(options, "POST /v1/receivers/{name}/test", { name });
  const { brick, fault } = reply;
  if (fault !== undefined) {
    throw new CommandError(exitCode.failed, `brick ${brick} could not notify ${name}: ${fault}`);
  }
  print(options, reply, () => `brick ${brick} has delivered a test message to ${name}`);
}

function receiversText(receivers: readonly Receiver[]): string {
  if (receivers.length === 0) return "nobody is told of problems; `endisk notify add` changes that";
  const rows = receivers.map(({ name, kind, afterSeconds, messages, open, fault, mail }) => [
    name,
    kind,
    afterSeconds === undefined ? "-" : exactDurationText(1000 * afterSeconds),
    messages,
    open.length,
    fault === undefined ? "no" : "yes",
    mail === undefined ? "(a secret URL)" : `${mail.to.join(" ")} via ${mail.server}`,
  ]);
  const heads = ["name", "kind", "after", "messages", "open", "failing", "to"];
  return resourceTable(heads, rows, receivers);
}
