import { once } from "node:events";
import { realpathSync } from "node:fs";
import { BackupServer } from "../../../brick/backup/server/backup-server.ts";
import { createHttpsServer } from "../../../brick/backup/server/backup-server-io.ts";
import { accessTokenText } from "../../../brick/backup/store/access-token.ts";
import { FolderStore } from "../../../brick/backup/store/folder-store-io.ts";
import type { Address } from "../../../brick/rpc/address.ts";
import { listenHost } from "../../../brick/rpc/listen-host-io.ts";
import { establishServer, fingerprintOf, identityFileName } from "./server-identity-io.ts";

export interface BackupServerOptions {
  readonly name: string;
  readonly folder: string;
  readonly sizeBytes: number;
  readonly listen: Address;
  /** The "HOST:PORT" at which clients reach the server. */
  readonly address: string;
  log(line: string): void;
}

export interface OpenedServer {
  readonly accessToken: string;
  readonly usedBytes: number;
  /** Resolves once the requests in flight have been answered. */
  close(): Promise<void>;
}

export async function openBackupServer(options: BackupServerOptions): Promise<OpenedServer> {
  const { name, folder, sizeBytes, listen, address, log } = options;
  const identity = establishServer(folder, name);
  const backupServer = await BackupServer.open(
    name,
    new FolderStore(realpathSync(folder), { markerNames: [identityFileName] }),
    sizeBytes,
  );
  const certificate = { cert: identity.certificate, key: identity.privateKey };
  const server = createHttpsServer({ backupServer, credentials: identity, certificate, log });
  server.listen(listen.port, await listenHost(listen.host));
  await once(server, "listening");
  const fingerprint = fingerprintOf(identity);
  return {
    accessToken: accessTokenText({ ...identity, address, sizeBytes, fingerprint }),
    usedBytes: backupServer.usedBytes,
    close: async () => {
      server.close();
      server.closeIdleConnections();
      await once(server, "close");
    },
  };
}
