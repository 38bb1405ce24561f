/**
 * Splits the value of a Docker label that holds a list, such as `weir.egress: "db:5432, example.com:443"`, at commas
 * and line ends. Omits empty items. In a Compose file, users may write the value as a YAML block of several lines. So
 * for such a text, it also omits comment lines and the dash before an item.
 */
export function splitList(text: string): string[] {
  const lines = text.split(/[\r\n]+/);
  const listed = lines.length === 1 ? lines : lines.map((line) => line.trim().replace(/^(#.*|-\s)/, ''));
  return listed
    .flatMap((line) => line.split(','))
    .map((item) => item.trim())
    .filter((item) => item !== '');
}
