/** weir top: prints the edges once, or keeps them current in a terminal. */
import { setTimeout as sleep } from 'node:timers/promises';
import {
  type Client,
  CommandError,
  type Io,
  type OutputOptions,
  printable,
  type Screen,
  show,
  type Size,
} from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';
import { coverageLines } from '../coverage.ts';
import { readHistory } from '../history.ts';
import type { View } from './columns.ts';
import { edgeTable } from './edge-table.ts';
import { selectEdges, type Selection } from './selection.ts';

export interface TopOptions extends Selection, OutputOptions {
  since?: number;
  limit?: number;
}

/** The agent answers with whole periods, so with up to twice as much. */
const RATE_SECONDS = 5;
const REFRESH_MS = 2_000;
const LIVE_TIMEOUT_MS = 10_000;

/** An edge does not name its host. The longest time counts, because a host that has just started has seen little. */
function historyView({ hosts }: api.History, { since }: TopOptions): View {
  const per = since === undefined ? Math.max(1, ...hosts.map(({ seconds = 0 }) => seconds)) : undefined;
  return { per, nowMs: Date.now() };
}

function nothingText({ edges }: api.History, { since }: TopOptions): string {
  if (edges.length > 0) return 'No edge matches.';
  return `No traffic was seen.${since === undefined ? ' For earlier traffic, add --since 1h.' : ''}`;
}

async function printOnce(io: Io, history: api.History, options: TopOptions): Promise<void> {
  for (const line of coverageLines(history, options.since ?? RATE_SECONDS)) io.err(`weir: ${line}\n`);
  const edges = selectEdges(history.edges, options).slice(0, options.limit);
  await show(io, options, { ...history, edges }, () => {
    const { lines } = edgeTable(edges, historyView(history, options));
    return `${lines.join('\n') || nothingText(history, options)}\n`;
  });
}

/** Breaks a sentence at spaces. */
function wrapped(text: string, columns: number): string[] {
  return text.match(new RegExp(`\\S.{0,${columns - 1}}(?= |$)|\\S{${columns}}`, 'g')) ?? [];
}

function frame(history: api.History, options: TopOptions, problems: string[], size: Size): string[] {
  const notes = [...problems, ...coverageLines(history, RATE_SECONDS)];
  const head = notes.flatMap((note) => wrapped(note, size.columns)).slice(0, Math.ceil(size.rows / 3));
  const all = selectEdges(history.edges, options);
  // besides the edges: an empty line, the headings and the last line
  const edges = all.slice(0, Math.min(options.limit ?? Infinity, Math.max(1, size.rows - head.length - 3)));
  const { lines, omitted } = edgeTable(edges, historyView(history, options), size.columns, options.sort);
  const foot = [
    'q quits',
    ...(edges.length < all.length ? [`${edges.length} of ${all.length} edges`] : []),
    ...(omitted.length > 0 ? [`no room for ${omitted.join(', ')}`] : []),
  ];
  const body = lines.length > 0 || problems.length > 0 ? lines : [nothingText(history, options)];
  return [...head, '', ...body, foot.join('; ')].map((line) => line.slice(0, size.columns));
}

interface Watch {
  client: Client;
  screen: Screen;
  signal: AbortSignal;
}

/** Goes on while the agent is away. */
async function watch(
  { client, screen, signal }: Watch,
  first: api.History,
  options: TopOptions,
): Promise<void> {
  let [history, problems] = [first, [] as string[]];
  while (!signal.aborted) {
    screen.draw((size) => frame(history, options, problems, size));
    try {
      await sleep(REFRESH_MS, undefined, { signal });
      history = await readHistory(client, RATE_SECONDS, { signal, timeoutMs: LIVE_TIMEOUT_MS });
      problems = [];
    } catch (error) {
      if (signal.aborted) return;
      history = { edges: [], hosts: [], unavailable: [] };
      problems = [`${printable((error as Error).message)}; trying again`];
    }
  }
}

export async function top(io: Io, client: Client, options: TopOptions): Promise<void> {
  const { since, output } = options;
  const history = await readHistory(client, since ?? RATE_SECONDS, { signal: io.interrupted }).catch(
    (error: unknown) => {
      throw io.interrupted.aborted ? new CommandError('interrupted') : error;
    },
  );
  const screen = since === undefined && output === undefined ? io.openScreen?.() : undefined;
  if (screen === undefined) return printOnce(io, history, options);
  try {
    await watch({ client, screen, signal: AbortSignal.any([screen.quit, io.interrupted]) }, history, options);
  } finally {
    screen.close();
  }
}
