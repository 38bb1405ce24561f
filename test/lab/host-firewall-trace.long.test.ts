/** A trace to the address of another host has the verdict of that host's firewall, as packets do. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { setPolicy } from './api.ts';
import { ClusterLab } from './cluster-lab.ts';
import { reaches, start } from './containers.ts';
import { DRIVERS } from './driver.ts';
import { lab } from './lab-test.ts';

let cluster: ClusterLab;

const traces = lab(
  async () => {
    cluster = await ClusterLab.start('edgetrace1', 'edgetrace2');
    return cluster.hosts[0]!;
  },
  () => cluster.prepare(),
);
after(() => cluster[Symbol.asyncDispose]());

traces.test(
  "a trace to another host's published port has its firewall's verdict for hosts and containers",
  async (host) => {
    const other = cluster.hosts[1]!;
    for (const each of cluster.hosts) await each.docker('network', 'create', ...DRIVERS, 'own');
    await start(host, 'tool', { network: 'own' });
    await start(other, 'web', { network: 'own', flags: ['-p', '8080:80', '-p', '8081:80'] });
    const [, address = ''] =
      /inet ([\d.]+)/.exec(await other.run(['ip', '-4', 'address', 'show', 'eth0'])) ?? [];
    const item = (entity: string, port: string): object => ({
      fromEntities: [entity],
      toPorts: [{ ports: [{ port }] }],
    });
    await setPolicy(host, [
      {
        nodeSelector: { matchLabels: { 'weir:name': 'node2' } },
        ingress: [item('remote-node', '8080'), item('cluster', '8081')],
      },
    ]);
    const verdictOf = async (source: string, port: number): Promise<string> => {
      const flags = ['-s', source, '-d', address, '--dport', `${port}/tcp`];
      const { verdict, firewall } = await host.weirJson<api.TraceResult>('policy', 'trace', ...flags);
      assert.deepEqual(firewall, { verdict, node: 'node2' });
      return verdict;
    };
    const tool = 'container-name:tool';
    assert.deepEqual(
      [
        await verdictOf('host', 8080),
        await verdictOf('host', 9000),
        await verdictOf(tool, 8080),
        await verdictOf(tool, 8081),
      ],
      ['allowed', 'denied', 'denied', 'allowed'],
    );
    assert.deepEqual(
      [await reaches(host, 'tool', address, 8080), await reaches(host, 'tool', address, 8081)],
      [false, true],
    );
  },
);
