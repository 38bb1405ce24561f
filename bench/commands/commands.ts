/**
 * Times every command and every view of the page on a usual server and on one ten times as large. Each run has a new seed,
 * unless WEIR_MODEL_SEED repeats one.
 */
import { randomInt } from 'node:crypto';
import type { api } from '../../base/core/index.ts';
import { agentSocketOf, callApi, visit } from '../../test/index.ts';
import type { Report } from '../report.ts';
import { median, ratios } from '../spread.ts';
import type { Testbed } from '../testbed.ts';
import { commandCost, type Cost, viewCost } from './cost.ts';
import { LINES, UNTIMED, VIEWS } from './lines.ts';
import { makeTraffic, type Server, startServer } from './server.ts';

const FACTOR = 10;
/** The costs of each round on the usual and on the large server, by command or view. */
type Costs = Map<string, [Cost[], Cost[]]>;

/** Returns a function that replaces the words in capitals. */
async function placeholdersOf({ testbed: { host }, containers }: Server): Promise<(text: string) => string> {
  const { name, project, service } = containers[0]!;
  const values: Record<string, unknown> = {
    CONTAINER: name,
    PROJECT: project,
    SERVICE: `${project}/${service}`,
    ENTRY: (await callApi<api.Review>(host, '/v1/review')).entries.find(({ kind }) => kind === 'denied')?.id,
    REVISION: (await callApi<api.Policy>(host, '/v1/policy')).revision,
    KEY: (await host.weirJson<{ key: string }[]>('kvstore', 'list'))[0]?.key,
  };
  return (text) => text.replace(/[A-Z]{3,}/g, (word) => String(values[word] ?? word));
}

export async function measure(
  servers: Server[],
  rounds: number,
  lines = LINES,
  views = VIEWS,
): Promise<Costs> {
  const costs: Costs = new Map();
  await using resources = new AsyncDisposableStack();
  const browsers = [];
  for (const { testbed } of servers) browsers.push(resources.use(await visit(agentSocketOf(testbed.host))));
  for (let round = 0; round < rounds; round++) {
    // A connection and a flow are kept only for a while.
    for (const server of servers) await makeTraffic(server, 0);
    const fill = await Promise.all(servers.map(placeholdersOf));
    for (const what of [...Object.keys(views), ...lines]) {
      const row = costs.getOrInsert(what, [[], []]);
      for (const at of round % 2 === 0 ? [0, 1] : [1, 0]) {
        const [{ testbed }, text] = [servers[at]!, fill[at]!(what)];
        const selector = views[what];
        row[at]!.push(
          await (selector ? viewCost(testbed, browsers[at]!, text, selector) : commandCost(testbed, text)),
        );
      }
    }
  }
  return costs;
}

/** Returns the table, with the most CPU time on the large server first. Nothing may grow faster than the server. */
export function tableOf(costs: Costs): string[][] {
  const rows = [...costs].map(([what, both]) => {
    const columns = (['cpuMs', 'wallMs', 'clientMb', 'agentMb'] as const).map((key) => {
      const [usual = [], large = []] = both.map((rounds) => rounds.map((cost) => cost[key]));
      return { usual: median(usual), large: median(large), ratio: median(ratios(large, usual)) };
    });
    const cells = columns.map(
      ({ usual, large, ratio }) => `${Math.round(usual)} → ${Math.round(large)} (${ratio.toFixed(1)}×)`,
    );
    const isMet = columns.every(({ ratio }) => ratio <= FACTOR);
    return { cpuMs: columns[0]!.large, cells: [what, ...cells, isMet ? 'yes' : 'NO'] };
  });
  const head = ['command or view', 'CPU time, ms', 'time, ms', 'client, MB', 'agent, MB', `≤ ${FACTOR}×`];
  return [head, ...rows.toSorted((a, b) => b.cpuMs - a.cpuMs).map(({ cells }) => cells)];
}

/** It needs two hosts with a LAN each, so it has its own. */
export async function commands(_: Testbed, rounds: number): Promise<Report> {
  const seed = process.env['WEIR_MODEL_SEED'] ?? String(randomInt(1e9));
  await using resources = new AsyncDisposableStack();
  const servers = [await startServer(seed, 1, resources), await startServer(seed, FACTOR, resources)];
  return {
    title: `Commands and views with ${servers.map(({ containers }) => containers.length).join(' → ')} containers, seed ${seed}`,
    table: tableOf(await measure(servers, rounds)),
    notes: Object.entries(UNTIMED).map(([reason, names]) => `- Not timed: ${names.join(', ')} (${reason})`),
  };
}
