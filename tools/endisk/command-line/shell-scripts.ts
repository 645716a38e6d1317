import type { Candidate, Completion } from "./completion.ts";

/** The completion script of each shell. ENDISK in a script stands for the program's path. */

export const shells = ["bash", "zsh", "fish"] as const;
export type Shell = (typeof shells)[number];

/** The reply that tells the shell to complete a file name. No candidate has this name. */
const filesLine = ":files";

export function completionScript(shell: Shell, endisk: string): string {
  return scripts[shell].replaceAll("ENDISK", () => endisk);
}

const scripts: Record<Shell, string> = {
  // Bash splits words at ":" and "=" too, so its script passes the unsplit command line.
  bash: `_endisk() {
  local found
  found=$(ENDISK complete bash -- "\${COMP_LINE:0:COMP_POINT}" 2>/dev/null)
  [ "$found" = "${filesLine}" ] && return
  compopt +o default 2>/dev/null
  [ -n "$found" ] && mapfile -t COMPREPLY <<<"$found"
}
complete -o default -F _endisk endisk`,
  zsh: `#compdef endisk
_endisk() {
  local -a found
  found=("\${(@f)$(ENDISK complete zsh -- "\${(@)words[2,CURRENT]}" 2>/dev/null)}")
  if [[ "$found[1]" == "${filesLine}" ]]; then _files; else _describe endisk found; fi
}
compdef _endisk endisk`,
  fish: `function __endisk_complete
  set -l before (commandline -opc)
  set -l word (commandline -ct)
  set -l found (ENDISK complete fish -- $before[2..-1] "$word" 2>/dev/null)
  if test "$found[1]" = "${filesLine}"
    __fish_complete_path "$word"
  else
    string join \\n -- $found
  end
end
complete -c endisk -e
complete -c endisk -f -a '(__endisk_complete)'`,
};

/** Recovers the typed words from the script's arguments. The last word is the one to complete. */
export function wordsFrom(shell: Shell, given: readonly string[]): string[] {
  if (shell !== "bash") return [...given];
  return (given[0] ?? "").trimStart().split(/\s+/).slice(1);
}

/** Formats the completions for the shell's script. */
export function completionText(shell: Shell, word: string, completion: Completion): string {
  if (completion === "files") return filesLine;
  // Bash replaces only what follows the last ":" or "=".
  const kept = shell === "bash" ? word.length - /[^:=]*$/.exec(word)![0].length : 0;
  return completion.map((candidate) => lineOf(shell, kept, candidate)).join("\n");
}

function lineOf(shell: Shell, kept: number, { value, meaning }: Candidate): string {
  switch (shell) {
    case "bash":
      return value.slice(kept);
    case "zsh":
      return `${value.replaceAll(":", "\\:")}:${meaning}`;
    case "fish":
      return `${value}\t${meaning}`;
  }
}
