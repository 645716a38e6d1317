import { counted } from "../text/words.ts";

/**
 * What a number of copies means to the reader. `failuresMax`: how many bricks may be away at a time
 * before the cluster itself stops.
 */
export function protectionOf(copies: number, failuresMax: number): string {
  // After the loss of a brick, some data may have no copy at all.
  const lost = Math.max(0, copies - 1);
  const served = Math.min(lost, failuresMax);
  const fail = served === 1 ? "fails" : "fail";
  const text = served === 0 ? "no brick fails" : `any ${counted(served, "brick")} ${fail}`;
  return lost > served ? `${text}; its data survives the loss of ${lost}` : text;
}
