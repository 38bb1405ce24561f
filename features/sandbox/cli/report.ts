/** What a sandbox has reached and what was denied, with the option that would allow each denial. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '../../../base/command/index.ts';
import { denialText, inert, shellWord, siteText } from './denial-text.ts';
import { FlowFollower } from './follow-flows.ts';
import { type Counted, type Reached, Tally, type Totals } from './tally.ts';
import type { api } from '../../../base/core/index.ts';
import type { Denial } from './denial.ts';

const ITEM = /^(?<name>[-\w.*]+):(?<port>\d+)(?:\/tcp)?(?:\s+(?<methods>[A-Z|]+))?(?:\s+(?<path>\/\S*))?$/;

export interface Report extends Totals {
  container: string;
  /** False if flows may be missing. */
  isComplete: boolean;
  /** Why it is not complete. */
  reason?: string;
}

/**
 * The wait for the last flows. The agent reads the proxy's log every 50 ms, and the datapath's events before a
 * container's network ends.
 */
const PROXY_LOG_MS = 75;
const PRESETS_MS = 2_000;
const MAX_LINES = 20;

/**
 * Collects the flows of a sandbox. Call it before the container starts, and `finish` after it has ended. Neither waits
 * long, nor rejects.
 */
export function watchSandbox(client: Client, containerName: string): Promise<{ finish(): Promise<Report> }> {
  const tally = new Tally();
  let gap: string | undefined;
  const follower = new FlowFollower(client, containerName, {
    onFlow: (flow) => tally.add(flow),
    onGap: (reason) => void (gap ??= reason),
  });
  const finish = async (): Promise<Report> => {
    const endedAt = performance.now();
    await follower.catchUp();
    if (tally.hasConnected) {
      await sleep(Math.max(0, endedAt + PROXY_LOG_MS - performance.now()));
      await follower.catchUp();
    }
    follower.stop();
    const totals = tally.totals();
    const reason =
      gap ?? (totals.omitted > 0 ? `${totals.omitted} flows did not fit in the lists` : undefined);
    const state = reason === undefined ? { isComplete: true } : { isComplete: false, reason };
    return {
      container: containerName,
      ...state,
      ...totals,
      denied: await withPresets(client, totals.denied),
    };
  };
  return Promise.resolve({ finish });
}

/**
 * Adds the presets that would allow each denial. Each has its own item too, so the report does without them if the
 * agent does not answer.
 */
async function withPresets(client: Client, denied: Counted[]): Promise<Counted[]> {
  if (denied.every(({ allow }) => allow === undefined)) return denied;
  const all = await client.call('listPresets', { timeoutMs: PRESETS_MS }).catch(() => []);
  return denied.map((denial) => {
    const presets = presetsFor(denial, all);
    return presets.length === 0 ? denial : { ...denial, presets };
  });
}

function counted(count: number, noun: string): string[] {
  return count === 0 ? [] : [`${count} ${noun}${count === 1 ? '' : 's'}`];
}

function reachedLine(site: Reached): string {
  const counts =
    site.requests > 0 ? counted(site.requests, 'request') : counted(site.connections, 'connection');
  const details = [...counts, ...site.secrets.map((name) => `secret ${inert(name)}`)];
  return `  ${siteText(site)}  ${details.join(', ')}`.trimEnd();
}

function remedyText({ allow, reason = '', presets = [], kind }: Counted): string {
  if (allow === undefined) return inert(reason);
  const notes = [
    ...(kind === 'dns' ? ['if the port is 443'] : []),
    ...presets.map((preset) => `or --allow ${shellWord(preset)}`),
  ];
  return `--allow ${shellWord(allow)}${notes.length > 0 ? `  # ${notes.join('; ')}` : ''}`;
}

function deniedLine(denial: Counted): string {
  const { count, hint } = denial;
  const lines = [remedyText(denial), ...(hint === undefined ? [] : [`hint: ${inert(hint)}`])];
  return [`  ${denialText(denial)}${count > 1 ? ` (${count} times)` : ''}`, ...lines].join('\n      ');
}

function section(title: string, lines: string[]): string[] {
  const more =
    lines.length > MAX_LINES ? [`  and ${lines.length - MAX_LINES} more; --report FILE lists them`] : [];
  return lines.length === 0 ? [] : [`weir: ${title}`, ...lines.slice(0, MAX_LINES), ...more];
}

/** Returns lines for a terminal, each with its line feed. */
export function formatReport({ reached, denied, failed, reason }: Report): string {
  const lines = [
    ...section('reached', reached.map(reachedLine)),
    ...section('denied', denied.map(deniedLine)),
    ...section('allowed, but failed', failed.map(deniedLine)),
    ...(reason === undefined ? [] : [`weir: this report is incomplete: ${inert(reason)}`]),
  ];
  return `${lines.join('\n') || 'weir: nothing was reached, and nothing was denied'}\n`;
}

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

/**
 * Finds the presets that would allow a denial. It reads only items with a DNS name and one port; others never match.
 * Returns names such as `@pypi`.
 */
export function presetsFor(denial: Denial, presets: readonly api.Preset[]): string[] {
  if (denial.allow === undefined) return [];
  return presets
    .filter(({ items }) => items.some((item) => allows(item, denial)))
    .map(({ name }) => `@${name}`);
}
