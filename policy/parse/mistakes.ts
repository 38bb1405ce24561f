/**
 * Improves the errors of `weir policy import` for common mistakes, such as a URL in place of a DNS name, `80-90` as a
 * port, or a variable that nothing has replaced. The parser of a field knows only that its value is invalid. When it
 * fails, the hint from this file replaces its general one (field.ts).
 */

/** `${NAME}`, `$NAME` or a template such as `{{ .Values.name }}`. */
export const VARIABLE = /\$[{(A-Za-z_]|\{\{/;
export const VARIABLE_HINT =
  'weir does not replace variables: write the value, or import the output of envsubst or helm template';

/** Each entry has the path of a field, a wrong value, and the hint. */
const HINTS: readonly [path: RegExp, value: RegExp, hint: string][] = [
  [
    /\.(matchname|matchpattern|servernames\[\d+\])$/i,
    /^\w+:\/\/|^[\w.*-]+\//,
    'write only the host of a URL, such as api.example.com, and its port in toPorts',
  ],
  [/\.(matchname|matchpattern|servernames\[\d+\])$/i, /^[\w.*-]+:\d+$/, 'write the port in toPorts'],
  [/\.port$/i, /^\d+ ?[-:] ?\d+$/, 'write a range as {port: 8000, endPort: 8099}'],
  [/\.port$/i, /^\d+\/[a-z]+$/i, 'write the protocol separately, as in {port: 80, protocol: TCP}'],
  [/cidr(\[\d+\])?$/i, /^(\w+:\/\/|[\w*-]+(\.[\w-]+)*\.[a-z]{2,}$)/i, 'write an address; names need toFQDNs'],
  [
    /(\.(port|protocol|cidr|matchname|matchpattern)|(cidr|entities|except|servernames)\[\d+\])$/i,
    /[^\s,;][\s,;]+[^\s,;]/,
    'write one value in each entry of the list',
  ],
];

/** Returns a hint for a value that a field has refused, or undefined if it is no common mistake. */
export function hintFor(path: string, text: string): string | undefined {
  const start = text.slice(0, 300);
  return HINTS.find(([field, value]) => field.test(path) && value.test(start))?.[2];
}
