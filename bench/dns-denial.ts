/** Measures how long programs with different resolvers run if their DNS name is denied. */
import { compile } from '../test/index.ts';
import { paired } from './paired.ts';
import type { Report } from './report.ts';
import { spread } from './spread.ts';
import { NETWORKS } from './testbed.ts';
import type { Testbed } from './testbed.ts';

const IMAGE = 'resolvers';

export async function dnsDenial(testbed: Testbed, rounds: number): Promise<Report> {
  const { host } = testbed;
  await host.image(IMAGE, ['getent', await compile(host, 'connect', 'musl-gcc')]);
  const server = await testbed.start('server', NETWORKS.weir, ['traffic', 'answer', '-1', '53']);
  const flags = ['--network', NETWORKS.weir, '--dns', server, '--label', 'weir.egress=*.example:443'];
  const id = await host.docker('run', '-d', ...flags, IMAGE, 'sleep', '1d');
  const enter = ['nsenter', '-t', await host.docker('inspect', '-f', '{{.State.Pid}}', id), '-n', '-m'];
  const timeOf =
    (expected: number, ...command: string[]) =>
    async (): Promise<number> => {
      const start = performance.now();
      const { code, stderr } = await host.attempt([...enter, ...command, 'denied.test']);
      if (code !== expected) throw new Error(`${command.join(' ')} has exit code ${code}: ${stderr}`);
      return performance.now() - start;
    };
  const times = await paired(rounds, {
    curl: timeOf(6, 'curl'),
    'curl with EDNS': timeOf(6, 'env', 'RES_OPTIONS=edns0', 'curl'),
    getent: timeOf(2, 'getent', 'hosts'),
    'a musl program': timeOf(1, 'connect'),
  });
  const row = { unit: 'ms', rounds, bar: { atMost: 200 } };
  return {
    title: 'Time until a program fails with a denied name',
    figures: Object.entries(times).map(([what, values]) => ({ ...row, what, value: spread(values) })),
  };
}
