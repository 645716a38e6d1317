import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant lets a command do, or report, something other than what was asked for. */
export const transferMutants: readonly Mutant[] = [
  ...inFile("tools/endisk/transfer/source.real.test.ts", [
    {
      name: "transfer: QEMU's reading of an image's headers is believed",
      file: "tools/endisk/transfer/source-io.ts",
      text: "headerFault(format, read",
      instead: 'headerFault("raw", read',
      scenario: "an image that QEMU would not read whole is refused, with the cause",
    },
    {
      name: "transfer: a missing extent is imported as zeros",
      file: "tools/endisk/transfer/source-io.ts",
      text: "offset + length)",
      instead: "0)",
      scenario: "an image of every format is accepted, and refused without its last KiB",
    },
    {
      name: "transfer: a cut compressed cluster is imported",
      file: "tools/endisk/transfer/qcow2-end.ts",
      text: "end > fileBytes &&",
      instead: "end < 0 &&",
      scenario: "an image of every format is accepted, and refused without its last KiB",
    },
    {
      name: "transfer: half a partition is imported",
      file: "tools/endisk/transfer/source-io.ts",
      text: "judge(cutDataText(layout, sizeBytes));",
      instead: "",
      scenario: "a raw disk that ends inside a partition, a file system or a sector is refused",
    },
    {
      name: "transfer: any file passes for raw",
      file: "tools/endisk/transfer/source-io.ts",
      text: "disguiseFault(first, last)",
      instead: "null",
      scenario: "what looks like another format is taken for raw only with --format",
    },
    {
      name: "transfer: an image's parser keeps the network",
      file: "tools/endisk/transfer/network-filter.ts",
      text: "[op.answer, failWithEperm]",
      instead: "[op.answer, allow]",
      scenario: "no program that parses an image has the network, with root or without",
    },
    {
      name: "transfer: a VHD is sized by its cylinders",
      file: "tools/endisk/transfer/qemu-img-io.ts",
      text: '"current_size"',
      instead: '"chs"',
      scenario: "a VHD has the size in its footer, and is refused if it needs a parent",
    },
    {
      name: "transfer: an image in use is imported",
      file: "tools/endisk/transfer/local-disk-io.ts",
      text: " || !isReadOnly)",
      instead: ")",
      scenario: "an image that another process may write is refused, also for one extent",
    },
    {
      name: "transfer: the cause of an error is dropped",
      file: "brick/printable.ts",
      text: "[error.cause]",
      instead: "[]",
      scenario: "a download is checked like a file, and its failure has the reason but no secret",
    },
  ]),
  ...inFile("test/operators/block-devices.test.ts", [
    {
      name: "transfer: a mounted device counts as unused",
      file: "tools/endisk/transfer/local-disk-io.ts",
      text: "[...mounts, ...openers(",
      instead: "[...openers(",
      scenario: "a mounted device or image is not imported, unless it is read-only",
    },
    {
      name: "transfer: a partition of a running guest counts as unused",
      file: "tools/endisk/transfer/local-disk-io.ts",
      text: "[wholeDiskOf(entry), ",
      instead: "[",
      scenario: "a partition is in use while a guest has its whole disk",
    },
  ]),
  ...inFile("test/sim/mirrors/resync.test.ts", [
    {
      name: "transfer: an export of old data has the present time",
      file: "control/api/snapshots/point-in-time.ts",
      text: 'mirrorOf(state, uuid)?.recovery ?? ""',
      instead: '""',
      scenario: "a clone during a resync, as for an export, has the time of the recovery snapshot",
    },
  ]),
  ...inFile("tools/endisk/transfer/destination.real.test.ts", [
    {
      name: "transfer: a mistyped device becomes a file",
      file: "tools/endisk/transfer/destination-io.ts",
      text: 'if (kind === "new") checkFolderOf(file);',
      instead: "",
      scenario: "a device that does not exist is not taken for a new file",
    },
    {
      name: "transfer: a file in use is replaced",
      file: "tools/endisk/transfer/destination-io.ts",
      text: 'await (await openUnused(file, "write")).file.close();',
      instead: "",
      scenario:
        "a destination that exists, is in use or is too small is refused, and stays as it is",
    },
    {
      name: "transfer: free space is not checked",
      file: "tools/endisk/transfer/destination-io.ts",
      text: "space.sizeBytes === 0",
      instead: "space.sizeBytes >= 0",
      scenario:
        "a destination that exists, is in use or is too small is refused, and stays as it is",
    },
    {
      name: "transfer: writes are not read back",
      file: "tools/endisk/transfer/raw-target-io.ts",
      text: "of writes)",
      instead: "of writes.slice(0, 0))",
      scenario: "a copy that does not read back as its source fails, and gets no name",
    },
    {
      name: "transfer: a copy is compared with itself",
      file: "tools/endisk/transfer/checked-copy-io.ts",
      text: "mapped(deps, copy.drive)",
      instead: "mapped(deps, source.drive)",
      scenario: "a copy that does not read back as its source fails, and gets no name",
    },
    {
      name: "transfer: one map both skips a hole and checks it",
      file: "tools/endisk/transfer/checked-copy-io.ts",
      text: "skipped.length === 0",
      instead: "skipped.length >= 0",
      scenario: "a wrong map of holes fails the copy, whether the hole is short or long",
    },
  ]),
  ...inFile("tools/endisk/options-take-effect.slow.test.ts", [
    {
      name: "transfer: the last of two values wins",
      file: "tools/endisk/command-line/option-rules.ts",
      text: "if (rival === undefined)",
      instead: "if (rival === undefined || rival.option === option)",
      scenario:
        "every option of every command takes effect or is refused, also with others or twice",
    },
    {
      name: "transfer: an option is ignored in one mode",
      file: "tools/endisk/command-line/option-rules.ts",
      text: "--to exclude --project ",
      instead: "--to exclude ",
      scenario:
        "every option of every command takes effect or is refused, also with others or twice",
    },
  ]),
  ...inFile("test/real/transfer.test.ts", [
    {
      name: "transfer: an import that cannot fit begins",
      file: "tools/endisk/transfer/import-io.ts",
      text: "neededBytes <= freeBytes",
      instead: "neededBytes >= 0",
      scenario: "an image is refused with the figures if its distinct data do not fit",
    },
    {
      name: "transfer: an export needs quota",
      file: "tools/endisk/transfer/export-io.ts",
      text: ", project: null",
      instead: "",
      scenario: "a project that has reached its quotas can still be exported",
    },
  ]),
  ...inFile("test/sim/bricks/shrink.test.ts", [
    {
      name: "transfer: a shrink cuts a partition",
      file: "control/api/volumes/volume-changes.ts",
      text: "!request.acceptLoss",
      instead: "request.acceptLoss === null",
      scenario: "a shrink that cuts a partition is refused, unless the loss is accepted",
    },
  ]),
  ...inFile("tools/endisk/rescue/rescue-text.test.ts", [
    {
      name: "transfer: a rescue with gaps promises every write",
      file: "tools/endisk/rescue/rescue-text.ts",
      text: "missing.length > 0",
      instead: "missing.length < 0",
      scenario: "the rescue report does not promise every write if data are missing",
    },
  ]),
  ...inFile("control/notify/sending/deliver.slow.test.ts", [
    {
      name: "transfer: mail greets with the library's name",
      file: "control/notify/sending/deliver-io.ts",
      text: "name: mail.helo",
      instead: "unused: mail.helo",
      scenario: "mail greets with the given name, else a full name, else the connection's address",
    },
    {
      name: "transfer: a server's words reveal the secret",
      file: "control/notify/sending/deliver-io.ts",
      text: 'part, "***"',
      instead: "part, part",
      scenario: "a test passes on what the server said, without the secret",
    },
  ]),
];
