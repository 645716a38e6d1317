import type { Kv } from "../../platform/platform.ts";

/** A minimal in-memory `Kv` for tests. Its asynchronous calls are not implemented. */
export function memoryKv(): Kv {
  const pairs = new Map<string, Buffer>();
  const nameOf = (key: Buffer) => key.toString("latin1");
  const unused = () => {
    throw new Error("not here");
  };
  return {
    mayBlock: () => true,
    get: (key) => pairs.get(nameOf(key)),
    getMany: (keys) => keys.map((key) => pairs.get(nameOf(key))),
    getManyLater: unused,
    write: (batch) => {
      for (const { key, value } of batch) {
        if (value === null) pairs.delete(nameOf(key));
        else pairs.set(nameOf(key), Buffer.from(value));
      }
    },
    writeLater: unused,
    range: (start, end, limit) => {
      const [from, to] = [nameOf(start), nameOf(end)];
      const names = [...pairs.keys()].filter((name) => name >= from && name < to).sort();
      return names.slice(0, limit).map((name) => [Buffer.from(name, "latin1"), pairs.get(name)!]);
    },
    scan: unused,
    hasFailed: () => false,
    unflushedBytes: () => 0,
    reopen: unused,
    close: async () => {},
  };
}
