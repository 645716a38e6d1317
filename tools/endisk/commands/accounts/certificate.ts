import type { Command } from "commander";
import type { Certificate } from "../../../../control/api/resources/cluster-resources.ts";
import { readTextFile } from "../../client/store-secrets-io.ts";
import { timeText } from "../../command-line/health-text.ts";
import { UsageError } from "../../command-line/options.ts";
import { resourceText } from "../../command-line/resource-table.ts";
import { type AdminOptions, askAndPrint, withClusterOptions } from "../admin.ts";

type SetOptions = AdminOptions & { chain?: string; key?: string };

export function addCertificate(endisk: Command): void {
  const certificate = endisk.command("certificate");

  withClusterOptions(certificate.command("show").description("Show the certificate"))
    .option("--pem", "print the certificate that programs are to trust")
    .action((options: AdminOptions & { pem?: boolean }) =>
      askAndPrint(options, "GET /v1/certificate", {}, (shown) =>
        options.pem === true ? shown.pem.trimEnd() : certificateText(shown),
      ),
    );

  withClusterOptions(
    certificate
      .command("make")
      .description("Make a certificate for the addresses of all bricks; browsers warn of it"),
  )
    .option("--name <HOST...>", "further names or addresses by which browsers call the bricks")
    .action((options: AdminOptions & { name?: string[] }) =>
      askAndPrint(options, "POST /v1/certificate/make", { names: options.name }, certificateText),
    );

  withClusterOptions(
    certificate.command("set").description("Use a certificate of your own, for all bricks"),
  )
    .option("--chain <FILE>", "PEM file: the certificate, then those that vouch for it (required)")
    .option("--key <FILE>", "PEM file with its private key (required)")
    .action(async (options: SetOptions) => {
      const input = { chain: textOf("--chain", options.chain), key: textOf("--key", options.key) };
      await askAndPrint(options, "POST /v1/certificate", input, certificateText);
    });
}

function textOf(option: string, file: string | undefined): string {
  if (file === undefined) throw new UsageError(`${option} FILE is missing`);
  return readTextFile(option, file);
}

export function certificateText(certificate: Certificate): string {
  const { names, validUntil, fingerprint, selfSigned } = certificate;
  const lines = [
    `names        ${names.join(", ")}`,
    `valid until  ${timeText(validUntil)}`,
    `signed by    ${selfSigned ? "its own key: browsers warn of it" : "an authority"}`,
    `SHA-256      ${fingerprint}`,
  ];
  return resourceText(lines.join("\n"), certificate);
}
