/** The geometric mean of at least 30 independent ratios, with its 95 % confidence interval. */
export function ratioInterval(ratios: readonly number[]): {
  mean: number;
  low: number;
  high: number;
} {
  const logs = ratios.map(Math.log);
  const mean = logs.reduce((sum, log) => sum + log, 0) / logs.length;
  const variance = logs.reduce((sum, log) => sum + (log - mean) ** 2, 0) / (logs.length - 1);
  // Student's t is below 2.05 from 30 samples on, and 1.97 at 200.
  const margin = (1.96 + 2.5 / logs.length) * Math.sqrt(variance / logs.length);
  return { mean: Math.exp(mean), low: Math.exp(mean - margin), high: Math.exp(mean + margin) };
}
