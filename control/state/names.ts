import { z } from "zod";

/**
 * The schema of a name that users choose. Names come from other systems, such as WEB-SRV01, so a
 * refusal offers the nearest name that would do.
 */
export function nameSchema(pattern: RegExp, refusal: string) {
  return z.string().regex(pattern, {
    error: ({ input }) => {
      const name = nearestName(String(input), pattern);
      return name === null ? refusal : `${refusal}; ${name} would do`;
    },
  });
}

/** No kind of name is longer. */
const nameCharactersMax = 64;

/** `pattern` must allow "-" inside a name. */
function nearestName(given: string, pattern: RegExp): string | null {
  const plain = given.slice(0, nameCharactersMax).normalize("NFKD").replace(/\p{M}/gu, "");
  const fitting = [...(pattern.test("A") ? plain : plain.toLowerCase())]
    .map((character) => (pattern.test(`a${character}a`) ? character : " "))
    .join("");
  let name = fitting.replace(/^[^A-Za-z0-9]+/, "").replace(/-* [ -]*/g, "-");
  while (name !== "" && !pattern.test(name)) name = name.slice(0, -1);
  return name || null;
}
