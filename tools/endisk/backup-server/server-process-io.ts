import { once } from "node:events";
import { Room } from "../../../brick/backup/server/backup-server.ts";
import { createRoomServer } from "../../../brick/backup/server/backup-server-io.ts";
import { FolderStore } from "../../../brick/backup/store/folder-store-io.ts";
import { invitationText } from "../../../brick/backup/store/access-token.ts";
import type { Address } from "../../../brick/rpc/address.ts";
import { establishRoom, fingerprintOf, identityFileName } from "./server-identity-io.ts";

export interface RoomOptions {
  readonly name: string;
  readonly folder: string;
  readonly sizeBytes: number;
  readonly listen: Address;
  /** "HOST:PORT", where the friend reaches it. */
  readonly address: string;
  log(line: string): void;
}

export interface OpenedRoom {
  readonly invitation: string;
  readonly usedBytes: number;
  /** Resolves when the requests that had begun are answered. */
  close(): Promise<void>;
}

export async function openRoom(options: RoomOptions): Promise<OpenedRoom> {
  const { name, folder, sizeBytes, listen, address, log } = options;
  const identity = establishRoom(folder, name);
  const room = await Room.open(
    name,
    new FolderStore(folder, { markerName: identityFileName }),
    sizeBytes,
  );
  const certificate = { cert: identity.certificate, key: identity.privateKey };
  const server = createRoomServer({ room, credentials: identity, certificate, log });
  server.listen(listen.port, listen.host);
  await once(server, "listening");
  const fingerprint = fingerprintOf(identity);
  return {
    invitation: invitationText({ ...identity, address, sizeBytes, fingerprint }),
    usedBytes: room.usedBytes,
    close: async () => {
      server.close();
      server.closeIdleConnections();
      await once(server, "close");
    },
  };
}
