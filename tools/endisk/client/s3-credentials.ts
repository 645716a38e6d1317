/** Parses files with S3 credentials. */

export interface S3Credentials {
  readonly accessKeyId: string;
  /** A temporary key has its session token on a second line. */
  readonly secretAccessKey: string;
}

/**
 * Accepts two lines (key id, secret), or the format of ~/.aws/credentials, from which it takes the
 * [default] profile or else the first, or the same names as variables of a shell. Returns null for
 * any other text.
 */
export function credentialsIn(text: string): S3Credentials | null {
  const lines = text
    .split(/\r?\n/)
    .map((line) => line.trim())
    .filter((line) => line !== "" && !line.startsWith("#"));
  const start = lines.indexOf("[default]");
  const rest = lines.slice(start + 1);
  const end = rest.findIndex((line, at) => line.startsWith("[") && at > 0);
  const part = end < 0 ? rest : rest.slice(0, end);
  const valueNamed = (name: string) =>
    part
      .map((line) => /^(?:export\s+)?(\w+)\s*=\s*["']?([^\s"']+)["']?$/.exec(line))
      .find((found) => found?.[1]?.toLowerCase() === name)?.[2];
  const accessKeyId = valueNamed("aws_access_key_id");
  const secretAccessKey = valueNamed("aws_secret_access_key");
  if (accessKeyId !== undefined && secretAccessKey !== undefined) {
    const token = valueNamed("aws_session_token") ?? valueNamed("aws_security_token");
    // Without its token, a temporary key would look like a wrong one.
    const hasToken = part.some((line) => /aws_(?:session|security)_token\W+\w/i.test(line));
    if (hasToken && token === undefined) return null;
    return { accessKeyId, secretAccessKey: secretAccessKey + (token ? `\n${token}` : "") };
  }
  const isPlain = lines.length === 2 && lines.every((line) => /^[^\s[\]]+$/.test(line));
  // A secret may contain "=", but in the place of the key id it shows a line with a name.
  if (!isPlain || lines[0]!.includes("=")) return null;
  return { accessKeyId: lines[0]!, secretAccessKey: lines[1]! };
}
