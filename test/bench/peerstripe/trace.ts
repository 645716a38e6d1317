import { Prng } from "../../../brick/platform/prng.ts";

/**
 * Files and nodes like those of the PeerStripe paper (Miller, Butler, Shah, Butt: "PeerStripe: A
 * P2P-Based Large-File Storage for Desktop Grids", HPDC 2007). The trace itself was not published.
 * The statistics that the paper gives hold here exactly. The rest is assumed: see `rankWeight` and
 * `sizeQuantiles`. All sizes are in MB.
 */
export interface Trace {
  /** The file sizes, in the order in which the files are stored. */
  readonly files: readonly number[];
  readonly nodes: readonly number[];
}

/** The statistics that the paper gives. */
export const paperTrace = {
  nodes: 500,
  nodesTotal: 3_915_000,
  nodeMean: 8_000,
  nodeDeviation: 2_000,
  filesTotal: 2_311_000,
  fileMean: 39.4,
  fileDeviation: 247.4,
  fileMin: 4,
  fileMax: 15_230,
};

/**
 * A log-normal distribution of sizes, cut off at the paper's smallest and largest file. Its density
 * over u = ln(size / smallest) is exp(-a u - b u^2). These two values give the paper's mean and
 * deviation.
 */
const [sizeA, sizeB] = [0.732721, 0.0318128];
/** Number of steps in the numerical integration of the distribution. */
const sizeSteps = 20_000;

/**
 * Files are stored roughly from largest to smallest: they are sorted by size rank, with this
 * weight, plus noise. In random order, PAST would fail only a tenth as often as in the paper.
 */
const rankWeight = 0.6;

/** `share` scales down the paper's numbers of nodes and files. */
export function makeTrace(seed: number, share = 1): Trace {
  const prng = new Prng(seed);
  const { filesTotal, fileMean, nodes, nodesTotal } = paperTrace;
  const sizes = sizeQuantiles(Math.round((share * filesTotal) / fileMean));
  const files = sizes
    .map((size, rank) => {
      const late = rankWeight * (rank / sizes.length) + (1 - rankWeight) * prng.unit();
      return { size, late };
    })
    .sort((a, b) => a.late - b.late)
    .map(({ size }) => size);
  const drawn = Array.from({ length: Math.round(share * nodes) }, () => drawNode(prng));
  const drawnTotal = drawn.reduce((sum, size) => sum + size, 0);
  return { files, nodes: drawn.map((size) => (size * share * nodesTotal) / drawnTotal) };
}

/** Returns `count` evenly spaced quantiles of the size distribution, largest first. */
function sizeQuantiles(count: number): number[] {
  const { fileMin, fileMax } = paperTrace;
  const width = Math.log(fileMax / fileMin) / sizeSteps;
  const density = (step: number) => {
    const u = (step + 0.5) * width;
    return Math.exp(-sizeA * u - sizeB * u * u);
  };
  let total = 0;
  for (let step = 0; step < sizeSteps; step += 1) total += density(step);
  const sizes: number[] = [];
  let sum = 0;
  for (let step = 0; step < sizeSteps; step += 1) {
    const before = sum;
    sum += density(step) / total;
    while (sizes.length < count && (sizes.length + 0.5) / count < sum) {
      const within = ((sizes.length + 0.5) / count - before) / (sum - before);
      sizes.push(fileMin * Math.exp((step + within) * width));
    }
  }
  return sizes.reverse();
}

/** Draws a node's capacity from a normal distribution. */
function drawNode(prng: Prng): number {
  const { nodeMean, nodeDeviation } = paperTrace;
  const radius = Math.sqrt(-2 * Math.log(1 - prng.unit()));
  const deviate = radius * Math.cos(2 * Math.PI * prng.unit());
  return Math.max(nodeMean / 100, nodeMean + nodeDeviation * deviate);
}
