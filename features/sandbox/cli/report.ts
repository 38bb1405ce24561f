/** What a sandbox has reached and what was denied, with the option that would allow each denial. */
import { existsSync, readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';
import type { Denial } from './denial.ts';
import { FlowFollower } from './follow-flows.ts';
import { Tally, type Totals } from './tally.ts';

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

/**
 * Collects the flows of a sandbox. Call it before the container starts, and `finish` after it has ended. Neither waits
 * long, nor rejects.
 */
export function watchSandbox(
  client: Client,
  containerName: string,
  onFlow: (flow: api.Flow) => void = () => {},
): { current(): Report; finish(): Promise<Report> } {
  const tally = new Tally();
  let gap: string | undefined;
  const follower = new FlowFollower(client, containerName, {
    onFlow: (flow) => onFlow(tally.add(flow)),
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
    return withPresets(client, toReport(containerName, tally, gap));
  };
  return {
    current: () => toReport(containerName, tally, gap ?? 'weir run was killed, or still runs'),
    finish,
  };
}

/** `gap` says why flows may be missing. */
export function toReport(container: string, tally: Tally, gap: string | undefined): Report {
  const totals = tally.totals();
  const reason = gap ?? (totals.omitted > 0 ? `${totals.omitted} flows did not fit in the lists` : undefined);
  return {
    container,
    ...(reason === undefined ? { isComplete: true } : { isComplete: false, reason }),
    ...totals,
  };
}

/**
 * Adds the presets that would allow each denial. Each has its own item too, so the report does without them if the
 * agent does not answer.
 */
export async function withPresets(client: Client, report: Report): Promise<Report> {
  if (report.denied.every(({ allow }) => allow === undefined)) return report;
  const all = await client.call('listPresets', { timeoutMs: PRESETS_MS }).catch(() => []);
  const denied = report.denied.map((denial) => {
    const presets = presetsFor(denial, all);
    return presets.length === 0 ? denial : { ...denial, presets };
  });
  return { ...report, denied };
}

/** Replaces the advice `host:PORT` where this machine listens only on its loopback device, which that does not reach. */
export function withLocalhostAdvice<Full extends Report>(report: Full): Full {
  const denied = report.denied.map((denial) => {
    const port = /^host:(\d+)\/tcp$/.exec(denial.allow ?? '')?.[1];
    return port !== undefined && isOnlyOnLoopback(Number(port))
      ? { ...denial, allow: `localhost:${port}` }
      : denial;
  });
  return { ...report, denied };
}

function isOnlyOnLoopback(port: number): boolean {
  const listener = new RegExp(`: (\\w+):${port.toString(16).toUpperCase().padStart(4, '0')} \\S+ 0A `, 'g');
  const tables = ['/proc/net/tcp', '/proc/net/tcp6'].filter((path) => existsSync(path));
  const addresses = tables.flatMap((path) =>
    Array.from(readFileSync(path, 'utf8').matchAll(listener), ([, address]) => address),
  );
  return (
    addresses.length > 0 && addresses.every((address) => /^(0100007F|0{24}01000000)$/.test(address ?? ''))
  );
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
