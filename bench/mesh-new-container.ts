/**
 * Measures the time from the start of a container's process to its first connection with another cluster. That cluster
 * must know the container by then: to accept its packet, and to reach it with the answer.
 */
import { type LabHost, MeshLab, until } from '../test/index.ts';
import { paired } from './paired.ts';
import type { Report } from './report.ts';
import { spread } from './spread.ts';
import { IMAGE, type Testbed } from './testbed.ts';

const NETWORK = 'shop';
const PORT = '7000';
const BAR = { atMost: 200 };

async function firstConnection(host: LabHost, address: string, label: string): Promise<number> {
  const flags = ['-d', '--name', 'new', '--network', NETWORK, '--label', label];
  await host.docker('run', ...flags, IMAGE, 'traffic', 'first', address, PORT);
  const output = await until(
    'the container has connected',
    async () => (await host.docker('logs', 'new')) || undefined,
  );
  await host.docker('rm', '-f', 'new');
  return Number(output);
}

export async function meshNewContainer({ traffic }: Testbed, rounds: number): Promise<Report> {
  await using lab = await MeshLab.start([{ name: 'eu' }, { name: 'us' }]);
  await lab.init();
  await lab.connect('eu', 'us');
  await lab.createNetwork(NETWORK);
  const [eu, us] = [lab.site('eu').host, lab.site('us').host];
  for (const host of [eu, us]) await host.image(IMAGE, [traffic]);
  await us.docker(
    'run',
    '-d',
    '--name',
    'server',
    '--network',
    NETWORK,
    IMAGE,
    'traffic',
    'accept',
    '-1',
    PORT,
  );
  await eu.docker('run', '-d', '--network', NETWORK, '--label', 'app=known', IMAGE, 'sleep', '1d');
  const address = await us.docker(
    'inspect',
    '-f',
    `{{.NetworkSettings.Networks.${NETWORK}.IPAddress}}`,
    'server',
  );
  let number = 0;
  const { known, fresh } = await paired(rounds, {
    known: () => firstConnection(eu, address, 'app=known'),
    fresh: () => firstConnection(eu, address, `app=new${number++}`),
  });
  const row = { unit: 'ms', rounds, bar: BAR };
  return {
    title: 'From the start of a container to its first connection with another cluster',
    figures: [
      { ...row, what: 'with the labels of a running container', value: spread(known) },
      { ...row, what: 'with new labels', value: spread(fresh) },
    ],
  };
}
