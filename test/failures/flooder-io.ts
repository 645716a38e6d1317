import { randomBytes } from "node:crypto";
import { createSocket } from "node:dgram";
import { connect, type Socket } from "node:net";
import { connect as connectTls } from "node:tls";
import { parseAddress } from "../../brick/rpc/address.ts";
import {
  headerBytes,
  loginRequest,
  noTag,
  opcode,
  textOf,
  withData,
} from "../harness/load/pdus.ts";

/**
 * A program that floods the ports of one brick until its standard input ends. It reads its `Target`
 * from there. It is a process of its own, so that it does not delay the one that measures.
 */

export interface Target {
  readonly api: string;
  readonly portal: string;
  readonly listen: string;
  /** The site port, and in hex a hello that was recorded on the way to it. */
  readonly site: { readonly address: string; readonly hello: string };
  /** The API token of a viewer. */
  readonly token: string;
  /** The path of the page's largest file. */
  readonly script: string;
}

interface Flood {
  readonly to: string;
  readonly connections: number;
  readonly isTls?: true;
  /** What each connection sends at once. */
  readonly first: string | Buffer;
  /** What it sends after each answer. Without it, the connection reads nothing. */
  readonly next?: string | Buffer;
  /** What it sends every `tickMs`. */
  readonly drip?: string;
}

const tickMs = 500;
const addressCount = 40;
const packetsPerSecond = 10_000;

function floodsOf({ api, portal, listen, site, token, script }: Target): Flood[] {
  const head = (line: string, more = "") => `${line} HTTP/1.1\r\nHost: ${api}\r\n${more}\r\n`;
  const post = (path: string, more: string) =>
    head(`POST ${path}`, `content-type: application/json\r\n${more}\r\n`);
  const withBody = (path: string, body: object) => {
    const text = JSON.stringify(body);
    return post(path, `content-length: ${text.length}`) + text;
  };
  const inLoop = (connections: number, request: string): Flood => ({
    to: api,
    connections,
    first: request,
    next: request,
  });
  const viewer = `authorization: Bearer ${token}\r\naccept-encoding: gzip\r\n`;
  const zeros = "0".repeat(64);
  const onApi: Flood[] = [
    ...["/metrics", "/v1/openapi.json", "/", script].flatMap((path) => [
      { to: api, connections: 2, first: head(`GET ${path}`).repeat(1500) },
      { to: api, connections: 4, first: head(`GET ${path}`) },
      inLoop(4, head(`GET ${path}`)),
    ]),
    { to: api, connections: 50, first: "" },
    { to: api, connections: 35, first: post("/join", "content-length: 999"), drip: " " },
    {
      to: api,
      connections: 4,
      first: post("/v1/volumes", "transfer-encoding: chunked") + "1\r\na\r\n".repeat(200_000),
    },
    { to: api, connections: 2, first: head("GET /", "a: b\r\n".repeat(100_000)) },
    inLoop(
      4,
      withBody("/join", {
        version: 1,
        tokenId: zeros.slice(48),
        nonce: zeros,
        details: "",
        proof: zeros,
      }),
    ),
    inLoop(10, withBody("/v1/session", { name: "ada", password: "guessed" })),
    inLoop(16, head("GET /v1/status", viewer)),
    { to: api, connections: 8, first: head("GET /v1/live", viewer) },
  ];
  const login = { isid: 1, target: null, initiator: "iqn.2026-11.test:flood", commandSn: 0 };
  return [
    ...onApi,
    ...onApi.map((flood) => ({ ...flood, isTls: true as const })),
    { to: listen, connections: 100, first: "" },
    { to: listen, connections: 10, first: Buffer.alloc(2 ** 20, 1) },
    { to: site.address, connections: 100, first: "" },
    { to: site.address, connections: 10, first: Buffer.alloc(2 ** 20, 1) },
    { to: site.address, connections: 100, first: Buffer.from(site.hello, "hex"), drip: " " },
    { to: portal, connections: 700, first: "" },
    { to: portal, connections: 50, first: Buffer.alloc(headerBytes), drip: " " },
    {
      to: portal,
      connections: 20,
      first: Buffer.concat(loginRequest(login)),
      next: sendTargets(500),
    },
  ];
}

function sendTargets(count: number): Buffer {
  const header = Buffer.alloc(headerBytes);
  header[0] = 0x40 | opcode.textRequest;
  header[1] = 0x80;
  header.writeUInt32BE(noTag, 20);
  const request = Buffer.concat(withData(header, textOf({ SendTargets: "All" })));
  return Buffer.concat(new Array<Buffer>(count).fill(request));
}

function open({ to, isTls, first, next }: Flood, localAddress: string): Socket {
  const plain = connect({ ...parseAddress(to), localAddress }).on("error", () => {});
  const socket = isTls ? connectTls({ socket: plain, rejectUnauthorized: false }) : plain;
  socket.on("error", () => {}).write(first);
  if (next === undefined) return socket;
  return socket.on("data", (bytes) => {
    const isAnswer = typeof next !== "string" || bytes.includes("HTTP/1.1 ");
    // The delay lets the rest of the answer arrive, or the request would count as pipelined.
    if (isAnswer && !socket.writableNeedDrain) setTimeout(() => socket.write(next), 10);
  });
}

function floodWithPackets(address: string): void {
  const { host, port } = parseAddress(address);
  const socket = createSocket("udp4").on("error", () => {});
  const packets = [0, 1, 40, 1400].map((size) => randomBytes(size));
  setInterval(() => {
    for (let at = 0; at < packetsPerSecond / 50; at += 1) {
      socket.send(packets[at % packets.length]!, port, host);
    }
  }, 1000 / 50);
}

process.stdin.on("end", () => process.exit(0));
process.stdin.once("data", (line) => {
  let count = 0;
  const target: Target = JSON.parse(String(line));
  floodWithPackets(target.site.address);
  for (const flood of floodsOf(target)) {
    for (let at = 0; at < flood.connections; at += 1) {
      const address = `127.0.9.${1 + (count++ % addressCount)}`;
      let socket = open(flood, address);
      setInterval(() => {
        if (socket.destroyed) socket = open(flood, address);
        else if (flood.drip !== undefined) socket.write(flood.drip);
      }, tickMs);
    }
  }
});
