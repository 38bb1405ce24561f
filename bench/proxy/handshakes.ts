/**
 * Measures intercepted handshakes with a client that costs little (hellos.c): their rate with all threads and with one,
 * and how much they delay the requests of another container.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Duplex } from 'node:stream';
import { connect } from 'node:tls';
import { run } from '../../test/index.ts';
import { compare, paired } from '../paired.ts';
import type { Report } from '../report.ts';
import { spread } from '../spread.ts';
import { source, type Testbed } from '../testbed.ts';
import { NAME, OUTSIDE, PATH, RULE, withSite } from './site.ts';

const FLOOD = '256';
const MS_PER_UNIT: Record<string, number> = { us: 0.001, ms: 1, s: 1000 };

function clientHello(): Promise<Buffer> {
  return new Promise((resolve) => {
    connect({ servername: NAME, socket: new Duplex({ read: () => undefined, write: resolve }) });
  });
}

export function handshakes(testbed: Testbed, rounds: number): Promise<Report> {
  const { host } = testbed;
  const [program, hello] = [join(host.machine.folder, 'hellos'), join(host.machine.folder, 'hello')];
  return withSite(testbed, async (site) => {
    await run(['gcc', '-O2', '-o', program, source('proxy/hellos.c')]);
    writeFileSync(hello, await clientHello());
    await site.start('flood', `weir.egress=${NAME}:443 ${RULE}`);
    await site.start('other', `weir.egress=${NAME}:443 GET`);
    const flood = async (count: string, ms: string): Promise<number> => {
      await host.run([...site.as('flood'), 'getent', 'ahostsv4', NAME]);
      return Number(await host.run([...site.as('flood'), program, hello, OUTSIDE, count, ms]));
    };
    const latencyMs = async (percentile: number): Promise<number> => {
      const wrk = ['wrk', '-t1', '-c1', '-d1s', '--latency', `https://${NAME}${PATH}`];
      const [, time, unit = ''] =
        new RegExp(String.raw` ${percentile}%\s+([\d.]+)(\w+)`).exec(
          await host.run([...site.as('other'), ...wrk]),
        ) ?? [];
      return Number(time) * (MS_PER_UNIT[unit] ?? NaN);
    };
    const { alone, flooded } = await paired(rounds, {
      alone: () => latencyMs(50),
      flooded: async () => (await Promise.all([latencyMs(99), flood(FLOOD, '2000')]))[0],
    });
    const withThreads = (threads: string) => async (): Promise<number> => {
      await site.restartAgent('--proxy-threads', threads);
      await flood('1', '500');
      return flood('16', '1000');
    };
    const { all, ...against } = await paired(rounds, {
      base: withThreads('1'),
      all: withThreads('auto'),
      again: withThreads('1'),
    });
    const value = spread(flooded.map((time, at) => time - alone[at]!));
    const what = `delay of another container's requests by ${FLOOD} handshakes at a time: 99th percentile minus the usual median`;
    return {
      title: 'Intercepted handshakes',
      sides: ['one thread', 'all'],
      ratios: [compare({ what: 'handshakes', unit: '/s', bar: { atLeast: 1.5 } }, all, against)],
      figures: [{ what, unit: 'ms', rounds, value, bar: { atMost: 10 } }],
    };
  });
}
