/**
 * Throttling does not protect a password that is among an attacker's first guesses. The common
 * passwords that are long enough consist of a few parts: a popular word, a run along the keyboard
 * or the alphabet, a year, a repetition. So END counts the parts, and needs no long list.
 */

/** Any other character is a part of its own. */
const partsMin = 6;
const runCharactersMin = 3;

const words = `password passwort passwd pass admin administrator root user guest login welcome
  letmein changeme change default secret master access trustno test temp hello iloveyou love you
  baby angel princess sunshine superman batman spiderman starwars pokemon dragon monkey shadow
  football baseball basketball soccer liverpool chelsea arsenal manchester barcelona michael jordan
  jennifer jessica michelle charlie daniel alexander christopher elizabeth computer internet
  whatever freedom forever chocolate butterfly strawberry flower cookie summer winter spring autumn
  google samsung microsoft linux ubuntu server storage cluster backup operator viewer endisk`.split(
  /\s+/,
);

const forwardRuns = [
  "01234567890",
  "12345678910",
  "abcdefghijklmnopqrstuvwxyz",
  "qwertyuiopasdfghjklzxcvbnm",
  "qwertzuiop azertyuiop",
  "1q2w3e4r5t6y7u8i9o0p",
  "1qaz2wsx3edc4rfv5tgb6yhn",
  "qazwsxedcrfvtgbyhn",
  "zaq12wsxcde3",
  "a1b2c3d4e5f6g7h8",
  "11223344556677889900",
  "147258369 741852963 789456123",
  "!@#$%^&*()",
].join("\n");
const runs = `${forwardRuns}\n${[...forwardRuns].reverse().join("")}`;

/** Digits and signs that commonly stand for letters. */
const letters: Readonly<Record<string, string>> = {
  "@": "a",
  "4": "a",
  "3": "e",
  "1": "i",
  "0": "o",
  $: "s",
  "5": "s",
};

export function isCommonPassword(password: string): boolean {
  const text = password.toLowerCase();
  let at = 0;
  for (let parts = 1; parts < partsMin; parts += 1) at += partLength(text, at);
  return at >= text.length;
}

/** The length of the longest part that begins at `at`. */
function partLength(text: string, at: number): number {
  const rest = text.slice(at);
  const spelled = rest.replace(/./g, (character) => letters[character] ?? character);
  const isRun = (part: string) => runs.includes(part) || text.indexOf(part) < at;
  let run = 0;
  while (run < rest.length && isRun(rest.slice(0, run + 1))) run += 1;
  return Math.max(
    run >= runCharactersMin ? run : 1,
    /^(?:19|20)\d\d/.test(rest) ? 4 : 1,
    ...words.filter((word) => spelled.startsWith(word)).map(({ length }) => length),
  );
}
