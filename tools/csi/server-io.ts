import { lstatSync, mkdirSync, rmSync } from "node:fs";
import { dirname } from "node:path";
import { promisify } from "node:util";
import { type handleUnaryCall, Server, ServerCredentials, status } from "@grpc/grpc-js";
import { printable } from "../../brick/printable.ts";
import { failureOf } from "../endisk/command-line/failure.ts";
import { UsageError } from "../endisk/command-line/options.ts";
import { exitCode } from "../exit-codes.ts";
import { CsiError, quoted, type StatusName } from "./csi-error.ts";
import { definitionOf, type ReplyOf, type RequestOf, type Sent, type Service } from "./protobuf.ts";

/** Serves gRPC services on a Unix socket, turns errors into status codes, and logs the calls. */

/** One function for each call. It throws a `CsiError`, or an error of the module `attach`. */
export type Handlers<Of extends Service> = {
  readonly [Call in keyof Of["calls"]]: (
    request: RequestOf<Of, Call>,
  ) => Sent<ReplyOf<Of, Call>> | Promise<Sent<ReplyOf<Of, Call>>>;
};

export interface Offer {
  readonly service: Service;
  readonly handlers: Readonly<Record<string, (request: never) => unknown>>;
}

export function offer<Of extends Service>(service: Of, handlers: NoInfer<Handlers<Of>>): Offer {
  return { service, handlers };
}

export interface CsiServer {
  /** Takes no more calls. Those that outlast `closeMsMax` are cut off; callers repeat them. */
  close(): Promise<void>;
}

/** The specification's largest requests have a few KiB. */
const requestBytesMax = 64 * 1024;
/** A status message travels in an HTTP/2 header, and clients limit those to 8 KiB. */
const messageLengthMax = 800;
const closeMsMax = 10_000;
/** Kubernetes polls the other calls, so they are logged only if they fail. */
const changingCall = /Create|Delete|[Pp]ublish|[Ss]tage|Expand/;

const statusOfExit: Readonly<Record<number, StatusName>> = {
  [exitCode.unavailable]: "UNAVAILABLE",
  [exitCode.conflict]: "FAILED_PRECONDITION",
  [exitCode.inUse]: "FAILED_PRECONDITION",
};

/** Listens at `socketPath`. It replaces the socket that a killed process has left there. */
export async function serve(
  socketPath: string,
  offers: readonly Offer[],
  log: (line: string) => void,
): Promise<CsiServer> {
  const server = new Server({
    "grpc.max_receive_message_length": requestBytesMax,
    "grpc.enable_channelz": 0,
  });
  for (const { service, handlers } of offers) {
    const calls = Object.entries(handlers).map(([name, run]) => [name, answering(name, run, log)]);
    server.addService(definitionOf(service), Object.fromEntries(calls));
  }
  if (lstatSync(socketPath, { throwIfNoEntry: false })?.isSocket() === false) {
    throw new UsageError(`${socketPath} exists and is not a socket: choose another path`);
  }
  rmSync(socketPath, { force: true });
  mkdirSync(dirname(socketPath), { recursive: true });
  await promisify(server.bindAsync).call(
    server,
    `unix://${socketPath}`,
    ServerCredentials.createInsecure(),
  );
  return {
    close: async () => {
      const cutOff = setTimeout(() => server.forceShutdown(), closeMsMax);
      await new Promise((resolve) => server.tryShutdown(resolve));
      clearTimeout(cutOff);
    },
  };
}

type UnaryHandler = handleUnaryCall<Record<string, string | undefined>, unknown>;

function answering(
  name: string,
  run: Offer["handlers"][string],
  log: (line: string) => void,
): UnaryHandler {
  const serve = async (...[{ request }, answer]: Parameters<UnaryHandler>) => {
    const startMs = performance.now();
    const subject =
      request.volumeId ?? request.name ?? request.snapshotId ?? request.groupSnapshotId;
    const logOutcome = (outcome: string) => {
      const tookMs = Math.round(performance.now() - startMs);
      log(
        printable(`${name}${subject ? ` ${quoted(subject)}` : ""} after ${tookMs} ms: ${outcome}`),
      );
    };
    try {
      answer(null, await run(request as never));
      if (changingCall.test(name)) logOutcome("OK");
    } catch (error) {
      const { code, message } = error instanceof CsiError ? error : asCsiError(error);
      const line = message.replaceAll("\n", " ");
      answer({ code: status[code], details: printable(line.slice(0, messageLengthMax)) });
      logOutcome(`${code}: ${line}`);
    }
  };
  return (call, answer) => void serve(call, answer);
}

function asCsiError(error: unknown): CsiError {
  const { text, exit } = failureOf(error);
  const code = error instanceof UsageError ? "INVALID_ARGUMENT" : statusOfExit[exit];
  return new CsiError(code ?? "INTERNAL", text);
}
