/** Finds the presets that would allow a denial. It reads only items with a DNS name and one port; others never match. */
import type { api } from '../../../base/core/index.ts';
import type { Denial } from './denial.ts';

const ITEM = /^(?<name>[-\w.*]+):(?<port>\d+)(?:\/tcp)?(?:\s+(?<methods>[A-Z|]+))?(?:\s+(?<path>\/\S*))?$/;

function matchesName(pattern: string, name: string): boolean {
  if (!pattern.startsWith('*')) return pattern === name;
  const rest = pattern.replace(/^\*+/, '');
  return name.endsWith(rest) && (pattern.startsWith('**') || !name.slice(0, -rest.length).includes('.'));
}

function matchesPath(pattern: string, path: string): boolean {
  try {
    return new RegExp(`^(?:${pattern})$`).test(path);
  } catch {
    return false; // JavaScript lacks a part of weir's syntax
  }
}

function allows(item: string, denial: Denial): boolean {
  const { name, port, methods, path } = ITEM.exec(item)?.groups ?? {};
  if (name === undefined || !matchesName(name, denial.name)) return false;
  if (denial.kind === 'dns') return true;
  if (Number(port) !== denial.port || (denial.protocol ?? 'tcp') !== 'tcp') return false;
  return denial.kind !== 'request' || allowsRequest(methods, path, denial);
}

function allowsRequest(methods: string | undefined, path: string | undefined, request: Denial): boolean {
  const hasMethod = methods?.split('|').includes(request.method ?? '') ?? true;
  return hasMethod && (path === undefined || matchesPath(path, request.path ?? ''));
}

/** Returns names such as `@pypi`. */
export function presetsFor(denial: Denial, presets: readonly api.Preset[]): string[] {
  if (denial.allow === undefined) return [];
  return presets
    .filter(({ items }) => items.some((item) => allows(item, denial)))
    .map(({ name }) => `@${name}`);
}
