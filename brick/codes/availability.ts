/**
 * The probability that at least `dataCount` of `memberCount` fragments are available, if each is
 * available independently with probability `presence`.
 */
export function availability(dataCount: number, memberCount: number, presence: number): number {
  let sum = 0;
  // Sums the probabilities of exactly `present` fragments, by the binomial distribution.
  for (let present = dataCount; present <= memberCount; present += 1) {
    let chance = presence ** present * (1 - presence) ** (memberCount - present);
    for (let step = 1; step <= memberCount - present; step += 1) {
      chance *= (present + step) / step;
    }
    sum += chance;
  }
  return sum;
}
