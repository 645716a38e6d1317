import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import type { AddressInfo, Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { GiB } from "../../../sizes.ts";
import { BackupServer } from "../../server/backup-server.ts";
import { createHttpsServer } from "../../server/backup-server-io.ts";
import { FolderStore } from "../folder-store-io.ts";

/** A local backup server over plain HTTP, which serves as the S3 server for the client's tests. */

export interface ServerRig {
  readonly folder: string;
  /** As in "http://127.0.0.1:41234". */
  readonly origin: string;
  readonly credentials: { readonly accessKeyId: string; readonly secretAccessKey: string };
  readonly clock: { aheadMs: number };
  /** The bytes sent and received over the server's connections. */
  trafficBytes(): number;
  close(): Promise<void>;
}

export async function startServer(sizeBytes = GiB): Promise<ServerRig> {
  const folder = mkdtempSync(join(tmpdir(), "endisk-server-"));
  const clock = { aheadMs: 0 };
  const nowMs = () => Date.now() + clock.aheadMs;
  const files = new FolderStore(folder, { markerNames: ["server.json"], nowMs });
  await files.put("server.json", [Buffer.from("{}")]);
  const credentials = { accessKeyId: "client", secretAccessKey: "secret" };
  const backupServer = await BackupServer.open("lab2", files, sizeBytes);
  const log = (line: string) => process.stderr.write(`${line}\n`);
  const server = createHttpsServer({ backupServer, credentials, certificate: null, nowMs, log });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const sockets: Socket[] = [];
  server.on("connection", (socket) => sockets.push(socket));
  return {
    clock,
    trafficBytes: () =>
      sockets.reduce((sum, { bytesRead, bytesWritten }) => sum + bytesRead + bytesWritten, 0),
    folder,
    origin: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    credentials,
    close: async () => {
      server.close();
      server.closeAllConnections();
      await once(server, "close");
      rmSync(folder, { recursive: true });
    },
  };
}
