/**
 * Builds the commands, Compose lines and rules that `weir ui` offers for copying. They contain names and paths that
 * containers have chosen, so these are quoted: otherwise a pasted text could run a command or change the structure of a
 * file.
 */

/** Replaces control characters and line separators by spaces. */
const plain = (text: string): string => text.replace(/[\p{Cc}\u2028\u2029]+/gu, ' ');

export const forShell = (text: string): string => `'${plain(text).replaceAll("'", "'\\''")}'`;

/** Quotes a text for a Compose file. It doubles `$`, which Compose would read as the start of a variable. */
export const forCompose = (text: string): string =>
  `'${plain(text).replaceAll("'", "''").split('$').join('$$')}'`;

/** Returns a name as it is, or quoted with `quote` if it has special characters. */
export const nameFor = (quote: (text: string) => string, name: string): string =>
  /^\w[-\w.]*$/.test(name) ? name : quote(name);

/** Returns the lines of a service with these labels, for the section `services` of a Compose file. */
export function serviceLines(name: string, labels: Record<string, string>): string[] {
  const lines = Object.entries(labels).map(([key, value]) => `      ${key}: ${forCompose(value)}`);
  return [`  ${nameFor(forCompose, name)}:`, '    labels:', ...lines];
}

export function labelFlags(labels: Record<string, string>): string {
  return Object.entries(labels)
    .map(([key, value]) => `-l ${key}=${forShell(value)}`)
    .join(' ');
}

/** Returns rules as YAML with a line for each field. The values are JSON, so any text is safe in them. */
export function rulesText(rules: readonly object[]): string {
  const line = ([key, value]: [string, unknown]): string =>
    `${key}: ${JSON.stringify(value, null, 1).replace(/\n */g, ' ')}`;
  return rules.map((rule) => `- ${Object.entries(rule).map(line).join('\n  ')}`).join('\n');
}
