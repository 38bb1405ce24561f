/**
 * Measures what rules cost on Docker's own bridges. They hold on all bridges of a host, so the control is a second host,
 * whose agent is stopped. Every container has a rule in its labels.
 */
import { compile, turnBridges, until } from '../test/index.ts';
import { gigabits, iperfClient } from './iperf.ts';
import { compare, type Comparison, paired, pairedClosely } from './paired.ts';
import { quiet } from './quiet.ts';
import type { RatioRow, Report } from './report.ts';
import { spread } from './spread.ts';
import { IMAGE, NETWORKS, SHORT_MS, Testbed } from './testbed.ts';

const CPU = '1';
const [ECHO, ACCEPT] = ['7000', '7001'];
const SERVERS = `traffic echo ${CPU} ${ECHO} & traffic accept ${CPU} ${ACCEPT} & exec iperf3 -s`;
const CLIENT_RULE = 'weir.egress=server:5201-7001';
/** Linux repeats a SYN after a second. */
const REPEATED_NS = 0.9e9;
const [STACKS, PER_STACK] = [20, 10];

interface Side {
  testbed: Testbed;
  server: string;
}

/** What a client of `talk` prints when it ends. */
type Tally = Record<'sent' | 'answered' | 'again', number>;

async function startServer(testbed: Testbed): Promise<Side> {
  return {
    testbed,
    server: await testbed.start(
      'server',
      NETWORKS.bridge,
      ['sh', '-c', SERVERS],
      ['weir.ingress=client:5201-7001'],
    ),
  };
}

async function withControl(
  testbed: Testbed,
  work: (weir: Side, bridge: Side) => Promise<Report>,
): Promise<Report> {
  await using control = await Testbed.start(4, 'control');
  await control.host.killAgent();
  await control.host.weir('cleanup');
  await turnBridges(testbed.host, true);
  const report = await work(await startServer(testbed), await startServer(control));
  await turnBridges(testbed.host, false);
  return report;
}

async function traffic(
  mode: string,
  port: string,
  { testbed, server }: Side,
): Promise<{ p50: number; perSecond: number }> {
  return testbed.measure('client', mode, CPU, server, port, SHORT_MS);
}

const TRAFFIC: [Comparison, (side: Side) => Promise<number>][] = [
  [
    { what: 'round trip', unit: 'µs', bar: { atMost: 1.08 } },
    async (side) => (await traffic('rr', ECHO, side)).p50 / 1000,
  ],
  [
    { what: 'stream', unit: 'Gbit/s', bar: { atLeast: 0.95 } },
    async ({ testbed, server }) =>
      gigabits(await testbed.enter('client', ...iperfClient(server, `${CPU},${CPU}`, '256M'))),
  ],
  [
    { what: 'connections', unit: '/s', bar: { atLeast: 0.9 } },
    async (side) => (await traffic('connect', ACCEPT, side)).perSecond,
  ],
];

export function bridgesTraffic(testbed: Testbed, rounds: number): Promise<Report> {
  return withControl(testbed, async (weir, bridge) => {
    for (const side of [weir, bridge])
      await side.testbed.start('client', NETWORKS.bridge, ['sleep', '1d'], [CLIENT_RULE]);
    const ratios: RatioRow[] = [];
    for (const [row, measure] of TRAFFIC) {
      const results = await pairedClosely(rounds, {
        base: () => measure(bridge),
        weir: () => measure(weir),
        again: () => measure(bridge),
      });
      ratios.push(compare(row, results.weir, results));
    }
    return { title: "TCP on Docker's bridge with rules, both ends on one CPU", ratios };
  });
}

export function bridgesStart(testbed: Testbed, rounds: number): Promise<Report> {
  return withControl(testbed, async (weir, bridge) => {
    const waits: boolean[] = [];
    const measure = async (side: Side): Promise<number> => {
      const flags = ['--rm', '--name', 'client', '--network', NETWORKS.bridge, '--label', CLIENT_RULE];
      const before = Number(process.hrtime.bigint());
      const output = await side.testbed.host.docker(
        'run',
        ...flags,
        IMAGE,
        'traffic',
        'reach',
        side.server,
        ECHO,
      );
      const { start, connected } = JSON.parse(output) as { start: number; connected: number };
      if (side === weir) waits.push(connected - start > REPEATED_NS);
      return (connected - before) / 1e6;
    };
    const results = await paired(rounds, {
      base: () => measure(bridge),
      weir: () => measure(weir),
      again: () => measure(bridge),
    });
    const share = (100 * waits.filter(Boolean).length) / waits.length;
    return {
      title: "docker run on Docker's bridge with rules",
      ratios: [
        compare(
          { what: 'until the first connection', unit: 'ms', bar: { atMost: 1.05 } },
          results.weir,
          results,
        ),
      ],
      figures: [
        {
          what: 'starts that repeat their SYN',
          unit: '%',
          value: spread([share]),
          rounds: waits.length,
          bar: { atMost: 1 },
        },
      ],
    };
  });
}

/** Starts a stack whose clients each keep a connection to its database. Returns the names of the clients. */
async function startStack({ host }: Testbed, project: string): Promise<string[]> {
  await host.docker('network', 'create', project);
  const start = async (service: string, rule: string, ...command: string[]): Promise<string> => {
    const labels = [`com.docker.compose.project=${project}`, `com.docker.compose.service=${service}`, rule];
    const name = `${project}-${service}`;
    await host.docker(
      'run',
      '-d',
      `--name=${name}`,
      `--network=${project}`,
      ...labels.map((each) => `--label=${each}`),
      'talk',
      'talk',
      ...command,
    );
    return name;
  };
  const db = await start('db', 'weir.egress=none', 'serve', '5432');
  const address = (await host.inspect(db)).NetworkSettings.Networks[project]!.IPAddress;
  await until('the database listens', async () =>
    (await host.runIn(db, 'netstat', '-tln')).includes(':5432'),
  );
  return Promise.all(
    Array.from({ length: PER_STACK - 1 }, (_, at) =>
      start(`app${at}`, 'weir.egress=db:5432', 'stream', address, '5432', '100000'),
    ),
  );
}

export async function bridgesOn(testbed: Testbed, rounds: number): Promise<Report> {
  const { host } = testbed;
  await host.image('talk', [await compile(host, 'talk')]);
  const projects = Array.from({ length: STACKS }, (_, at) => `stack${at}`);
  const [clients, seconds]: [string[], number[]] = [[], []];
  for (const project of projects) clients.push(...(await startStack(testbed, project)));
  for (let round = 0; round < rounds; round++) {
    await turnBridges(host, false);
    await quiet();
    const start = performance.now();
    await turnBridges(host, true);
    seconds.push((performance.now() - start) / 1000);
    await quiet();
  }
  await host.docker('stop', ...clients);
  const tallies: Tally[] = [];
  for (const client of clients) tallies.push(JSON.parse(await host.docker('logs', client)) as Tally);
  const lost = tallies.filter(({ sent, answered }) => answered < sent).length;
  const repeated = tallies.reduce((sum, { again }) => sum + again, 0);
  await turnBridges(host, false);
  await testbed.clear();
  await host.attemptDocker('network', 'rm', ...projects);
  return {
    title: `Turning the rules on for ${STACKS * PER_STACK} running containers on bridges`,
    figures: [
      { what: 'until they hold', unit: 's', value: spread(seconds), rounds, bar: { atMost: 3 } },
      {
        what: `of ${clients.length} connections, lost`,
        unit: '',
        value: spread([lost]),
        rounds,
        bar: { atMost: 0 },
      },
      { what: 'repeated segments', unit: '', value: spread([repeated]), rounds },
    ],
  };
}
