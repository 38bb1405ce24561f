/**
 * Measures how long a change takes to reach all of three hosts. A container on the first host sends datagrams to one on each
 * host; the time is that of the first datagram to which the change applies everywhere.
 */
import { ClusterLab, callApi, setPolicy, sleep, until } from '../test/index.ts';
import type { LabHost } from '../test/index.ts';
import { shareOfRun } from './docker-run.ts';
import type { Bar, FigureRow, Report } from './report.ts';
import { spread } from './spread.ts';
import { IMAGE } from './testbed.ts';
import type { Testbed } from './testbed.ts';

const PORT = '9000';
const INTERVAL_US = 500;
const SETTLE_MS = 200;
const NS_PER_MS = 1e6;
const NETWORK = 'wide';
/** A network of the first host. Connecting the sender to it changes the sender's labels. */
const EXTRA = 'extra';
const WEIR = ['network', 'create', '--driver', 'weir', '--ipam-driver', 'weir'];

interface Gap {
  last: number;
  first: number;
}

/** Lets `peers` send to the receivers. */
function policy(peers: Record<string, string>): unknown[] {
  return [
    {
      endpointSelector: { matchLabels: { role: 'receiver' } },
      ingress: [{ fromEndpoints: [{ matchLabels: peers }] }],
    },
  ];
}

async function fill(hosts: readonly LabHost[], traffic: string): Promise<void> {
  const [first] = hosts as [LabHost];
  await first.docker(...WEIR, '-o', 'weir.span=cluster', NETWORK);
  await first.docker(...WEIR, EXTRA);
  const targets: string[] = [];
  for (const host of hosts) {
    await host.image(IMAGE, [traffic]);
    await until(
      'the host has the network',
      async () => (await host.attemptDocker('network', 'inspect', NETWORK)).code === 0,
    );
    const flags = ['-d', '--name', 'receiver', '--network', NETWORK, '--label', 'role=receiver'];
    await host.docker('run', ...flags, IMAGE, 'traffic', 'gaps', PORT);
    const format = `{{(index .NetworkSettings.Networks "${NETWORK}").IPAddress}}`;
    targets.push(await host.docker('inspect', '-f', format, 'receiver'));
  }
  const senders = targets.map((address) => `traffic tick ${address} ${PORT} ${INTERVAL_US}`).join(' & ');
  const flags = ['-d', '--name', 'sender', '--network', NETWORK, '--label', 'role=sender'];
  await first.docker('run', ...flags, IMAGE, 'sh', '-c', senders);
}

/** Runs a change that denies the datagrams and one that allows them. Returns when they started. */
async function interrupt(
  deny: () => Promise<unknown>,
  allow: () => Promise<unknown>,
): Promise<[number, number]> {
  const starts: number[] = [];
  for (const change of [deny, allow]) {
    starts.push(Number(process.hrtime.bigint()));
    await change();
    await sleep(SETTLE_MS);
  }
  return starts as [number, number];
}

/** Returns the gap of each host that ended after `start`. */
function gapsAfter(start: number, gaps: readonly Gap[][]): Gap[] {
  return gaps.map((each) => {
    const gap = each.find(({ first }) => first > start);
    if (gap === undefined) throw new Error('no datagram arrived after a change that allows them');
    return gap;
  });
}

function figures(what: string, values: number[], bar: Bar): FigureRow[] {
  const sorted = values.toSorted((a, b) => a - b);
  const late = sorted[Math.ceil(sorted.length * 0.99) - 1]!;
  const row = { unit: 'ms', rounds: values.length };
  return [
    { ...row, what, value: spread(values), bar },
    { ...row, what: `${what}: 99th percentile`, value: spread([late]) },
  ];
}

export async function convergence(testbed: Testbed, rounds: number): Promise<Report> {
  const bar = await shareOfRun(testbed, 20);
  await using cluster = await ClusterLab.start('converge1', 'converge2', 'converge3');
  for (const index of cluster.hosts.keys()) await cluster.startAgent(index);
  const [host] = cluster.hosts as [LabHost];
  await fill(cluster.hosts, testbed.traffic);
  const put = (peers: Record<string, string>) => (): Promise<unknown> => {
    const files = [{ name: 'bench.json', text: JSON.stringify(policy(peers)) }];
    return callApi(host, '/v1/policy', { files, replaceAll: true }, 'PUT');
  };
  const imports: [number, number][] = [];
  for (let round = 0; round < rounds; round++)
    imports.push(await interrupt(put({ role: 'unused' }), put({ role: 'sender' })));
  await setPolicy(host, policy({ 'weir:network': EXTRA }));
  await sleep(SETTLE_MS);
  const labels: [number, number][] = [];
  const connect = (verb: string) => () => host.docker('network', verb, EXTRA, 'sender');
  await connect('connect')();
  for (let round = 0; round < rounds; round++)
    labels.push(await interrupt(connect('disconnect'), connect('connect')));
  const gaps: Gap[][] = [];
  for (const each of cluster.hosts)
    gaps.push(
      (await each.docker('logs', 'receiver'))
        .split('\n')
        .filter(Boolean)
        .map((line) => JSON.parse(line) as Gap),
    );
  const allowed = imports.map(([, start]) =>
    Math.max(...gapsAfter(start, gaps).map(({ first }) => first - start)),
  );
  const denied = imports.map(([start, next]) =>
    Math.max(...gapsAfter(next, gaps).map(({ last }) => last - start), 0),
  );
  const known = labels.map(([, start]) => {
    const [own, ...others] = gapsAfter(start, gaps).map(({ first }) => first) as [number, ...number[]];
    return Math.max(0, ...others.map((first) => first - own));
  });
  const inMs = (values: number[]): number[] => values.map((value) => value / NS_PER_MS);
  return {
    title: 'Changes on three hosts',
    figures: [
      ...figures('policy import: call to first packet allowed everywhere', inMs(allowed), bar),
      ...figures('policy import: call to first packet denied everywhere', inMs(denied), bar),
      ...figures('new label set: from its own host to the others', inMs(known), bar),
    ],
  };
}
