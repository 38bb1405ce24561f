/**
 * Measures the longest time for which the agent answers nothing during its largest tasks. A client asks for the version
 * without a pause. Other load lengthens its waits, so a second figure leaves out the time in which client or agent wait for
 * a CPU. It is at least the CPU time of the agent's main thread.
 */
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { inNetworkNamespace, readCounters } from '../base/kernel/index.ts';
import { callApi, type LabHost } from '../test/index.ts';
import { scattered, writeList } from './block-import.ts';
import { installHistory } from './history.ts';
import { withLargeCluster } from './large-cluster.ts';
import { withSimulatedCluster } from './mesh-scale.ts';
import type { FigureRow, Report } from './report.ts';
import { spread } from './spread.ts';
import { NETWORKS, type Testbed } from './testbed.ts';

const [RANGES, BLOCKED, RULES, ENDPOINTS, EDGES, CONTAINERS] = [
  250_000, 1_000_000, 5_000, 10, 50_000, 10_000,
];
const BAR = { atMost: 100 };
const PAUSE_MS = 2;
const POLL_MS = 250;
/** A task may leave work behind, such as a check of the kernel's tables. */
const AFTER_MS = 1_500;
/** Until probes have shown that simulated hosts do not answer. */
const PROBES_MS = 5_000;

interface Stall {
  waitMs: number;
  ownMs: number;
}

type Times = Record<'running' | 'queued', number>;

/** Returns the milliseconds of a process's main thread. */
function timesOf(pid: number): Times {
  const [running = 0, queued = 0] = readFileSync(`/proc/${pid}/schedstat`, 'utf8')
    .split(' ')
    .map((ns) => Number(ns) / 1e6);
  return { running, queued };
}

class Stalls {
  readonly #byTask = new Map<string, Stall[]>();

  async measure(what: string, host: LabHost, task: () => Promise<unknown>): Promise<void> {
    const read = (): Record<'agent' | 'client', Times> => ({
      agent: timesOf(host.agentPid),
      client: timesOf(process.pid),
    });
    const longest = { waitMs: 0, ownMs: 0 };
    const ended = new AbortController();
    const probe = async (): Promise<void> => {
      while (!ended.signal.aborted) {
        const [before, start] = [read(), performance.now()];
        // after a stall of seconds, the agent closes the connection as idle
        await callApi(host, '/v1/version').catch(() => callApi(host, '/v1/version'));
        const [waitMs, { agent, client }] = [performance.now() - start, read()];
        const queued = agent.queued - before.agent.queued + client.queued - before.client.queued;
        longest.waitMs = Math.max(longest.waitMs, waitMs);
        longest.ownMs = Math.max(longest.ownMs, waitMs - queued, agent.running - before.agent.running);
        await sleep(PAUSE_MS);
      }
    };
    const run = task().then(() => sleep(AFTER_MS));
    await Promise.all([probe(), run.finally(() => ended.abort())]);
    this.#byTask.set(what, [...(this.#byTask.get(what) ?? []), longest]);
  }

  report(title: string): Report {
    const row = (what: string, values: number[]): FigureRow => ({
      what,
      unit: 'ms',
      value: spread(values),
      rounds: values.length,
      bar: BAR,
    });
    return {
      title: `Longest stall of the agent: ${title}`,
      figures: [...this.#byTask].flatMap(([what, all]) => [
        row(
          `${what}: wait`,
          all.map(({ waitMs }) => waitMs),
        ),
        row(
          `${what}: without other load`,
          all.map(({ ownMs }) => ownMs),
        ),
      ]),
    };
  }
}

/** Deletes the ordinary tables, and resolves when the agent has written the rules of the host firewall again. */
async function flushRuleSet({ machine, agentPid }: LabHost): Promise<void> {
  await machine.run(['nft', 'flush', 'ruleset']);
  // This asks only for the rules. `nft list` would also read the set, whose lock the agent's writes then wait for.
  const hasRules = (): boolean => readCounters({ family: 'inet', table: 'weir-firewall' }).size > 0;
  while (!inNetworkNamespace(`/proc/${agentPid}/ns/net`, hasRules)) await sleep(POLL_MS);
}

export async function setStalls(testbed: Testbed, rounds: number): Promise<Report> {
  const [{ host }, stalls] = [testbed, new Stalls()];
  const [first = '', second = ''] = [60, 70].map((start) => {
    const range = (at: number): string => `${start + (at >> 15)}.${(at >> 7) & 255}.${(at & 127) * 2}.0/24`;
    return writeList(
      testbed,
      `set-${start}`,
      Array.from({ length: RANGES }, (_, at) => range(at)),
    );
  });
  const load = (file: string): Promise<string> =>
    host.weir('block', 'import', file, '--list', 'clients', '--set');
  for (let round = 0; round < rounds; round++) {
    await stalls.measure('their import', host, () => load(first));
    await stalls.measure('a rule names them', host, () => host.weir('firewall', 'set', '@clients:443'));
    await stalls.measure('others replace them', host, () => load(second));
    await stalls.measure('another program flushes the rule set', host, () => flushRuleSet(host));
    await stalls.measure('the rule is deleted', host, () => host.weir('policy', 'delete', '--all'));
    await host.weir('block', 'delete', '--all', '--list', 'clients');
  }
  return stalls.report('a set of 250,000 ranges');
}

export async function blockStalls(testbed: Testbed, rounds: number): Promise<Report> {
  const [{ host }, stalls] = [testbed, new Stalls()];
  const [first = '', second = ''] = [20, 21].map((start) =>
    writeList(testbed, `list-${start}`, scattered(start, BLOCKED)),
  );
  const block = (...words: string[]): Promise<string> => host.weir('block', ...words, '--list', 'bench');
  for (let round = 0; round < rounds; round++) {
    await stalls.measure('their import', host, () => block('import', first));
    await stalls.measure('others replace them', host, () => block('import', second));
    await stalls.measure('one is added', host, () => block('add', '192.0.2.7'));
    await stalls.measure('all are deleted', host, () => block('delete', '--all'));
  }
  return stalls.report('a million blocked addresses');
}

export async function policyStalls(testbed: Testbed, rounds: number): Promise<Report> {
  const [{ host }, stalls] = [testbed, new Stalls()];
  for (let app = 0; app < ENDPOINTS; app++)
    await testbed.start(`app-${app}`, NETWORKS.weir, ['sleep', '1d'], [`app=${app}`]);
  const rules = Array.from({ length: RULES }, (_, at) => ({
    labels: [`name=rule-${at}`],
    endpointSelector: { matchLabels: { app: String(at % 500) } },
    ingress: [
      {
        fromEndpoints: [{ matchLabels: { app: String((at * 7) % 500) } }],
        toPorts: [{ ports: [{ port: String(1_000 + at), protocol: 'TCP' }] }],
      },
    ],
  }));
  const file = writeList(testbed, 'policy.json', [JSON.stringify(rules)]);
  for (let round = 0; round < rounds; round++) {
    await stalls.measure('their import', host, () => host.weir('policy', 'import', file));
    await stalls.measure('the same again', host, () => host.weir('policy', 'import', file));
    await host.weir('policy', 'delete', '--all');
  }
  return stalls.report('a policy of 5,000 rules');
}

export async function historyStalls(testbed: Testbed, rounds: number): Promise<Report> {
  const [{ host }, stalls] = [testbed, new Stalls()];
  const service = (number: number): string => `project-${Math.floor(number / 20)}/service-${number}`;
  const edges = Array.from({ length: EDGES }, (_, at) => {
    const client = Math.floor(at / 10);
    return { client: service(client), server: service(client + 1 + (at % 10)), port: 8_000 + (at % 7) };
  });
  await installHistory(testbed, () => edges);
  const curl = ['curl', '-sfo', '/dev/null', '--unix-socket', '/run/weir/weir.sock'];
  for (let round = 0; round < rounds; round++)
    for (const [what, path] of Object.entries({ map: 'history', suggestion: 'policy/suggestions' }))
      await stalls.measure(what, host, () =>
        host.run([...curl, `http://weir/v1/${path}?seconds=${30 * 86_400}`]),
      );
  await host.killAgent();
  await host.run(['rm', '-r', '/var/lib/weir/history']);
  await testbed.restartAgent();
  return stalls.report('30 days of 50,000 edges');
}

export async function joinStalls({ traffic }: Testbed, rounds: number): Promise<Report> {
  const stalls = new Stalls();
  for (let round = 0; round < rounds; round++)
    await withSimulatedCluster(traffic, CONTAINERS, ({ host, importAll }) =>
      stalls.measure('its first import', host, importAll),
    );
  return stalls.report('another cluster with 500 hosts and 10,000 containers');
}

export async function clusterStalls(_testbed: Testbed, rounds: number): Promise<Report> {
  const stalls = new Stalls();
  for (let round = 0; round < rounds; round++)
    await withLargeCluster(CONTAINERS, async ({ host, startAgent, hasNetwork, addNetwork }) => {
      await startAgent();
      await stalls.measure('the join', host, () => hasNetwork().then(() => sleep(PROBES_MS)));
      await stalls.measure('a further network', host, addNetwork);
    });
  return stalls.report('a cluster with 500 hosts and 10,000 containers');
}
