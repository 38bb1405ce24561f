/**
 * Measures the time from the API call to the first packet to which the new policy applies, with 50 selected endpoints.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { callApi, setPolicy, sleep } from '../test/index.ts';
import { shareOfRun } from './docker-run.ts';
import { quiet } from './quiet.ts';
import type { Bar, Report } from './report.ts';
import { spread } from './spread.ts';
import { NETWORKS } from './testbed.ts';
import type { Testbed } from './testbed.ts';

const ENDPOINTS = 50;
const PORT = '9000';
const INTERVAL_US = 200;
const SETTLE_MS = 150;
const NS_PER_MS = 1e6;

/** A gap in the stream of datagrams, with the send times before and after it. */
interface Gap {
  last: number;
  first: number;
}

/** Returns a policy with a rule for each endpoint. The last endpoint, the receiver, accepts only `friend`. */
function policy(friend: string): unknown[] {
  return Array.from({ length: ENDPOINTS }, (_, index) => ({
    endpointSelector: { matchLabels: { number: String(index) } },
    labels: [{ key: 'name', value: 'bench' }],
    ingress: [
      {
        fromEndpoints: [{ matchLabels: { role: index === ENDPOINTS - 1 ? friend : 'sender' } }],
        toPorts: [{ ports: [{ port: PORT, protocol: 'UDP' }] }],
      },
    ],
  }));
}

async function fill(testbed: Testbed): Promise<void> {
  const network = NETWORKS.weir;
  for (let index = 0; index < ENDPOINTS - 1; index++)
    await testbed.start(`endpoint-${index}`, network, ['sleep', '1d'], [`number=${index}`]);
  const label = `number=${ENDPOINTS - 1}`;
  const address = await testbed.start('receiver', network, ['traffic', 'gaps', PORT], [label]);
  await setPolicy(testbed.host, policy('sender'));
  await testbed.start(
    'sender',
    network,
    ['traffic', 'tick', address, PORT, String(INTERVAL_US)],
    ['role=sender'],
  );
  await sleep(SETTLE_MS);
}

interface Import {
  start: number;
  end: number;
}

async function timed(run: () => Promise<unknown>): Promise<Import> {
  await quiet();
  const start = Number(process.hrtime.bigint());
  await run();
  const end = Number(process.hrtime.bigint());
  await sleep(SETTLE_MS);
  return { start, end };
}

export async function policyImport(testbed: Testbed, rounds: number): Promise<Report> {
  const { host } = testbed;
  const bar = await shareOfRun(testbed, 5);
  await fill(testbed);
  const put = (friend: string) => (): Promise<unknown> => {
    const files = [{ name: 'bench.json', text: JSON.stringify(policy(friend)) }];
    return callApi(host, '/v1/policy', { files, replaceAll: true }, 'PUT');
  };
  await testbed.restartAgent();
  const first = await timed(put('sender'));
  const denials: Import[] = [];
  const permits: Import[] = [];
  for (let round = -1; round < rounds; round++) {
    denials.push(await timed(put('nobody')));
    permits.push(await timed(put('sender')));
  }
  const gaps = (await host.docker('logs', 'receiver')).split('\n').filter(Boolean);
  const commands = await commandLine(testbed, rounds);
  await testbed.clear();
  await setPolicy(host, []);
  const title = testbed.titled(`Policy import with ${ENDPOINTS} endpoints`);
  return describe(
    title,
    { denials: denials.slice(1), permits: permits.slice(1), firsts: [first], commands },
    gaps.map(parseGap),
    bar,
  );
}

function parseGap(line: string): Gap {
  return JSON.parse(line) as Gap;
}

/** Measures the same with `weir policy import`, including the start of the command. */
async function commandLine({ host }: Testbed, rounds: number): Promise<Import[]> {
  const files = ['nobody', 'sender'].map((friend) => {
    const file = join(host.machine.folder, `${friend}.json`);
    writeFileSync(file, JSON.stringify(policy(friend)));
    return file;
  });
  const imports: Import[] = [];
  for (let round = 0; round < rounds; round++)
    imports.push(await timed(() => host.weir('policy', 'import', files[round % 2] ?? '')));
  return imports;
}

function describe(
  title: string,
  measured: Record<'denials' | 'permits' | 'firsts' | 'commands', Import[]>,
  gaps: Gap[],
  bar: Bar,
): Report {
  const { denials, permits, firsts, commands } = measured;
  const pairs = denials.map((denial, round) => {
    const permit = permits[round] ?? denial;
    const gap = gaps.find(({ first }) => first > permit.start && first < permit.end + SETTLE_MS * NS_PER_MS);
    if (gap === undefined) throw new Error('no datagram was dropped after an import that denies the stream');
    // The first packet that the new policy drops is the one after the last datagram that arrived.
    const denied = Math.max(0, gap.last - denial.start) / NS_PER_MS + INTERVAL_US / 1000;
    return { denied, permitted: (gap.first - permit.start) / NS_PER_MS };
  });
  const took = (imports: Import[]): number[] => imports.map(({ start, end }) => (end - start) / NS_PER_MS);
  const row = (what: string, values: number[]) => ({
    what,
    unit: 'ms',
    value: spread(values),
    rounds: values.length,
  });
  return {
    title,
    figures: [
      {
        ...row(
          'call to first packet denied',
          pairs.map(({ denied }) => denied),
        ),
        bar,
      },
      {
        ...row(
          'call to first packet allowed',
          pairs.map(({ permitted }) => permitted),
        ),
        bar,
      },
      row('the call itself', took([...denials, ...permits])),
      row('the first call after a start of the agent', took(firsts)),
      row('weir policy import, as a command', took(commands)),
    ],
  };
}
