/** weir observe with two hosts. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { callApi } from './api.ts';
import { ClusterLab } from './cluster-lab.ts';
import { reaches, start } from './containers.ts';
import { WEIR } from './host.ts';
import { lab } from './lab-test.ts';
import { create } from './network-tests.ts';
import { until } from './run.ts';

let cluster: ClusterLab;

const flows = lab(
  async () => {
    cluster = await ClusterLab.start('watcher', 'watched');
    return cluster.hosts[0]!;
  },
  () => cluster.prepare(),
);
after(() => cluster[Symbol.asyncDispose]());

flows.test(
  'a denial and an open connection on another host are shown, and a host without agent is named',
  async (host) => {
    const other = cluster.hosts[1]!;
    await create(other, 'app');
    const db = await start(other, 'db', { network: 'app', labels: ['weir.ingress=api:80'] });
    await start(other, 'tool', { network: 'app', labels: ['role=tool'] });
    const denials = ['observe', '--verdict', 'dropped', '--from-container', 'tool', '--to-port', '80'];
    const following = host.machine.background([WEIR, ...denials, '--follow', '--since', '1m']);
    let printed = '';
    following.stdout?.on('data', (chunk) => (printed += String(chunk)));
    try {
      assert.equal(await reaches(other, 'tool', db), false);
      await until('the denial is printed', async () => printed.endsWith('\n'));
    } finally {
      following.kill();
    }
    assert.match(printed, /\[node2\]: tool:\d+ .* -> db:80 .*Policy denied.*weir\.ingress/);
    const { weir } = await host.weirJson<{ weir: api.Flow }>(...denials, '--last', '1');
    assert.deepEqual([weir.node, weir.destination.containerName], ['node2', 'db']);
    assert.equal(await host.weir(...denials, '--local'), '');

    await start(other, 'api', { network: 'app' });
    await other.docker('exec', '-d', 'api', 'sh', '-c', `sleep 600 | curl -s telnet://${db}:80`);
    const open = (): Promise<api.OpenConnections> => callApi(host, '/v1/connections');
    await until(
      'the open connection of the other host is listed',
      async () =>
        (await open()).hosts[1]?.connections.some(({ destination }) => destination.ip === db) === true,
    );
    await until('weir top has the edges of the other host', async () =>
      /^api +db +80\/tcp +allowed .*^tool +db +80\/tcp +denied /ms.test(
        await host.weir('top', '--since', '1h'),
      ),
    );

    await other.killAgent();
    assert.match((await host.attemptWeir('top')).stderr, /the observations of host node2 are missing/);
    assert.equal((await open()).unavailable[0]?.node, 'node2');
    const { code, stderr } = await host.attemptWeir(...denials);
    assert.equal(code, 0);
    assert.match(stderr, /^weir: host node2 does not answer/);
    await cluster.startAgent(1);
  },
);
