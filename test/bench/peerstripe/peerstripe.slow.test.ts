import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../brick/platform/prng.ts";
import { endChunks, fixedChunks, past, probedChunks, storeAll } from "./stores.ts";
import {
  type Code,
  codes,
  drawNodes,
  narrowedTo,
  placeStripes,
  remadeMb,
  unavailable,
} from "./stripes.ts";
import { makeTrace, paperTrace } from "./trace.ts";

/** A tenth of the paper's nodes and files. `npm run dev -- peerstripe` uses all of them. */
const share = 1 / 10;
const trace = makeTrace(1, share);
const sumOf = (sizes: readonly number[]) => sizes.reduce((sum, mb) => sum + mb, 0);

function assertNear(actual: number, expected: number): void {
  assert.ok(Math.abs(actual / expected - 1) < 0.01, `${actual}, not ${expected}`);
}

test("the trace has the totals, mean and deviation that the paper gives", () => {
  const { files, nodes } = makeTrace(2);
  const mean = sumOf(files) / files.length;
  assertNear(sumOf(files), paperTrace.filesTotal);
  assertNear(mean, paperTrace.fileMean);
  const deviation = Math.sqrt(sumOf(files.map((mb) => (mb - mean) ** 2)) / files.length);
  assertNear(deviation, paperTrace.fileDeviation);
  assert.equal(nodes.length, paperTrace.nodes);
  assertNear(sumOf(nodes), paperTrace.nodesTotal);
});

test("END's placement stores every file of the trace; the paper's schemes fail for some", () => {
  assert.equal(storeAll(trace, endChunks(trace, 1)).failedFiles, 0);
  for (const scheme of [past, fixedChunks, probedChunks]) {
    const { failedShare } = storeAll(trace, scheme(trace, 1));
    assert.ok(failedShare > 0.01, `${scheme.name}: ${failedShare}`);
  }
});

test("with a tenth of the nodes down, erasure codes match the paper's availability", () => {
  const prng = new Prng(1);
  const away = Array.from({ length: 10 }, () => new Set(drawNodes(trace, 1 / 10, prng)));
  const filesAway = (code: Code) => {
    const stripes = narrowedTo(code, placeStripes(trace, 1));
    return sumOf(away.map((nodes) => unavailable(stripes, nodes).filesShare));
  };
  const uncoded = filesAway(codes.none);
  const fewer = (code: Code) => 1 - filesAway(code) / uncoded;
  assert.ok(fewer(codes.xor) >= 0.589, `2+1: ${fewer(codes.xor)}`);
  assert.ok(fewer(codes.double) >= 0.94, `2+2: ${fewer(codes.double)}`);
});

test("the rebuild after a node's loss writes exactly as much as the node held", () => {
  const stripes = narrowedTo(codes.xor, placeStripes(trace, 1));
  const [node] = drawNodes(trace, 1 / 10, new Prng(1));
  const held = stripes.chunksMb.filter((_, at) =>
    stripes.members.subarray(3 * at, 3 * at + 3).includes(node!),
  );
  const made = remadeMb(trace, stripes, [node!]);
  assertNear(made, sumOf(held) / codes.xor.data);
});
