import { StoreError } from "./backup-store.ts";
import type { CodeName } from "./fragment.ts";

/**
 * What the owner of a room gives to a friend, as one line:
 * room://KEY-ID:SECRET@HOST:PORT/NAME?size=BYTES#SHA-256-OF-THE-CERTIFICATE
 */
export interface Invitation {
  readonly name: string;
  /** "HOST:PORT". */
  readonly address: string;
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sizeBytes: number;
  /** 64 hex digits. */
  readonly fingerprint: string;
}

/** The rooms among which a repository is spread, and how. */
export interface RoomGroup {
  readonly rooms: readonly Invitation[];
  /** null: the usual code for so many rooms. */
  readonly code: CodeName | null;
}

const invitationPattern =
  /^room:\/\/(\w+):(\w+)@([^\s/@]+:\d{1,5})\/([a-z0-9][a-z0-9.-]*)\?size=(\d{1,15})#([0-9a-f]{64})$/;

export function invitationText(room: Invitation): string {
  const { name, address, accessKeyId, secretAccessKey, sizeBytes, fingerprint } = room;
  const owner = `${accessKeyId}:${secretAccessKey}`;
  return `room://${owner}@${address}/${name}?size=${sizeBytes}#${fingerprint}`;
}

/**
 * Reads the invitations, one a line. A line "code 8+8" sets the code. Empty lines and those that
 * begin with "#" are left out. Messages never show a line, since it holds a secret.
 */
export function parseRoomGroup(text: string): RoomGroup {
  const rooms: Invitation[] = [];
  let code: RoomGroup["code"] = null;
  for (const [index, line] of text.split("\n").entries()) {
    const trimmed = line.trim();
    if (trimmed === "" || trimmed.startsWith("#")) continue;
    const [, dataCount, parityCount] = /^code (\d{1,2})\+(\d{1,2})$/.exec(trimmed) ?? [];
    if (dataCount !== undefined) {
      code = { dataCount: Number(dataCount), parityCount: Number(parityCount) };
      continue;
    }
    const room = parseInvitation(trimmed, index + 1);
    // A second invitation may have another address, but its key stays.
    if (rooms.some(({ accessKeyId }) => accessKeyId === room.accessKeyId)) {
      const text = `line ${index + 1} of the invitations is for the room ${room.name} again`;
      throw new StoreError("wrong", `${text}: keep only its newest line`);
    }
    rooms.push(room);
  }
  return { rooms, code };
}

function parseInvitation(line: string, lineNumber: number): Invitation {
  const found = invitationPattern.exec(line);
  if (found === null) {
    const wanted = "a line that `endisk room open` printed, or a code like 8+8 as in `code 8+8`";
    throw new StoreError("wrong", `line ${lineNumber} of the invitations is not ${wanted}`);
  }
  const [, accessKeyId, secretAccessKey, address, name, size, fingerprint] = found as string[];
  return {
    name: name!,
    address: address!,
    accessKeyId: accessKeyId!,
    secretAccessKey: secretAccessKey!,
    sizeBytes: Number(size),
    fingerprint: fingerprint!,
  };
}
