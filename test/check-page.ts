import { fileURLToPath } from "node:url";
import ts from "typescript";

/**
 * `npm run check:page`: type-checks the dashboard's page. The page takes its types from the table
 * of routes, which imports the whole server. `tsc` would check the server a second time, and
 * against the browser's globals. This checks the page's own files only.
 */

const folder = fileURLToPath(new URL("../control/dashboard/page", import.meta.url));
const { config, error } = ts.readConfigFile(`${folder}/tsconfig.json`, ts.sys.readFile);
const { fileNames, options, errors } = ts.parseJsonConfigFileContent(config, ts.sys, folder);
const program = ts.createProgram(fileNames, options);
const diagnostics = [
  ...(error === undefined ? errors : [error]),
  ...program.getOptionsDiagnostics(),
  ...fileNames.flatMap((name) => {
    const file = program.getSourceFile(name);
    return [...program.getSyntacticDiagnostics(file), ...program.getSemanticDiagnostics(file)];
  }),
];
process.stdout.write(ts.formatDiagnostics(diagnostics, ts.createCompilerHost(options)));
process.exitCode = diagnostics.length > 0 ? 1 : 0;
