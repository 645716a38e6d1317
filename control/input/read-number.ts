/**
 * People write one value in many ways. This folder has one reader for each kind of value, which the
 * command line and the dashboard share. A text with two meanings is refused, never guessed.
 */

/** A value, or a fault that continues a sentence about the text, as in "is not a size". */
export type Reading<Value> =
  | { readonly value: Value; readonly fault?: undefined }
  | { readonly value?: undefined; readonly fault: string };

/** Reads a number from 0 up: "1.5", "1,5", "20 000" or "1,048,576". "1,000" has two meanings. */
export function readNumber(given: string): Reading<number> {
  const text = given.trim();
  if (/^[1-9]\d{0,2},\d{3}$/.test(text)) {
    const [whole, decimal] = [text.replace(",", ""), Number(text.replace(",", "."))];
    return { fault: `is ambiguous: write ${whole} or ${decimal} in place of ${text}` };
  }
  if (/^(?:\d+|\d*[.,]\d+)$/.test(text)) return { value: Number(text.replace(",", ".")) };
  const isGrouped = /^[1-9]\d{0,2}([,'_\s])\d{3}(?:\1\d{3})*(?:\.\d+)?$/.test(text);
  if (isGrouped) return { value: Number(text.replaceAll(/[^\d.]/g, "")) };
  return { fault: "is not a number: write it as in 20 or 1.5" };
}

/** Reads a number times `unit`. A text that is no number at all gets the fault `otherwise`. */
export function readMultiple(text: string, unit: number, otherwise: string): Reading<number> {
  const { value, fault } = readNumber(text);
  if (fault === undefined) return { value: value * unit };
  return { fault: fault.startsWith("is ambiguous") ? fault : otherwise };
}
