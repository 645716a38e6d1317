import { posix } from "node:path";

/** The only bundled modules from outside page/. They import only types and each other. */
export const sharedModules = [
  "../../../brick/cluster/records/request-labels.ts",
  "../../api/client/api-call.ts",
  "../../api/hosts/multipath-config.ts",
  "../../api/resources/space-text.ts",
  "../../history/steps.ts",
  "../../input/read-number.ts",
  "../../input/read-size.ts",
  "../../state/limits/default-share.ts",
];

/**
 * Bundles modules into one, so that a browser needs one request instead of ninety. It supports only
 * the syntax that the page uses: named imports at the start of a line, and exported functions,
 * classes and constants. Packages stay separate, at the URLs in `packages`.
 */
export function joinModules(
  /** JavaScript source by path. */
  modules: ReadonlyMap<string, string>,
  start: string,
  packages: Readonly<Record<string, string>>,
): string {
  const joined: string[] = [];
  const names = new Map<string, string>();
  const nameOf = (found: string) => {
    const known = names.get(found);
    if (known !== undefined) return known;
    const name = `module${names.size}`;
    names.set(found, name);
    const address = packages[found];
    if (address !== undefined) joined.push(`import * as ${name} from "${address}";`);
    else joined.push(`// ${found}\nconst ${name} = (() => {${asFunction(found)}})();`);
    return name;
  };
  const asFunction = (path: string) => {
    const exported: string[] = [];
    const code = modules
      .get(path)!
      .replace(/^import \{([^}]*)\} from "([^"]+)";/gm, (_, list: string, from: string) => {
        const found = from.startsWith(".") ? posix.join(posix.dirname(path), from) : from;
        return `const {${list.replace(/(\w+) as (\w+)/g, "$1: $2")}} = ${nameOf(found)};`;
      })
      .replace(
        /^export ((?:async )?function|class|const) (\w+)/gm,
        (_, kind: string, name: string) => {
          exported.push(name);
          return `${kind} ${name}`;
        },
      );
    const left = /^(?:import|export)\b.*/m.exec(code);
    if (left !== null) throw new Error(`${path}: cannot join \`${left[0]}\``);
    return `${code}\nreturn { ${exported.join(", ")} };\n`;
  };
  nameOf(start);
  return joined.join("\n");
}
