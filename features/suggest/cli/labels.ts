/**
 * Formats the rules of `weir policy suggest` as the labels `weir.ingress` and `weir.egress` of a Compose service,
 * quoted so that YAML, Compose and the shell read them unchanged. A label is a list of "items", each of which allows
 * one peer and port, such as `db:5432`, or only certain requests, such as `web:80 GET /orders`.
 */
import { printable } from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';

export interface OverrideOptions {
  override?: string | true;
  composeFile?: string;
  project?: string;
}

export const forShell = (text: string): string => `'${printable(text).replaceAll("'", "'\\''")}'`;
const forYaml = (text: string): string => `'${printable(text).replaceAll("'", "''")}'`;
/** Doubles each `$`, because Compose would replace a variable after a single one. */
export const literal = (text: string): string => text.split('$').join('$$');

/** Quotes a name if YAML could read it as a number or a boolean. */
function yamlKey(name: string): string {
  return /^(?!(true|false|yes|no|on|off|y|n|null)$)[a-z][-\w.]*$/i.test(name) ? name : forYaml(name);
}

/** Returns the value that the container's label gets. A list with requests is long, so it has a line for each item. */
export function labelValue(items: readonly string[]): string {
  const hasRequests = items.some((item) => /:\d+ /.test(item));
  return hasRequests
    ? items.map((item) => `${printable(item)}\n`).join('')
    : printable(items.join(', ')) || 'none';
}

function labelLines(key: string, value: string): string[] {
  if (value.includes('\n') && !/^\S[^]*\S\n$/.test(value)) return [`      ${key}: ${JSON.stringify(value)}`];
  if (!value.endsWith('\n')) return [`      ${key}: ${forYaml(value)}`];
  return [
    `      ${key}: |`,
    ...value
      .slice(0, -1)
      .split('\n')
      .map((line) => `        ${line}`),
  ];
}

/** Returns the YAML of a service with these labels, whose dollar signs are doubled already. */
export function serviceWithLabels(name: string, labels: Record<string, string>): string[] {
  return [
    `  ${yamlKey(name)}:`,
    '    labels:',
    ...Object.entries(labels).flatMap(([key, value]) => labelLines(key, value)),
  ];
}

export function serviceLines({ name, ingress, egress }: api.PolicySuggestion): string[] {
  return serviceWithLabels(name, {
    'weir.ingress': literal(labelValue(ingress)),
    'weir.egress': literal(labelValue(egress)),
  });
}
