/** Tests that the firewall of a host applies to the clients that it relays to a backend on another host. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import { ClusterLab } from './cluster-lab.ts';
import { start } from './containers.ts';
import { lab } from './lab-test.ts';
import type { LabNamespace } from './namespace.ts';
import { createOnAll } from './network-tests.ts';
import { until } from './run.ts';

const CLIENT = '192.168.80.67';

let cluster: ClusterLab;
let outside: LabNamespace;
const relay = lab(
  async () => {
    cluster = await ClusterLab.start('stack-relay', 'stack-backend');
    return cluster.hosts[0]!;
  },
  async () => {
    await cluster.prepare(cluster.flags);
    await createOnAll(cluster.hosts, 'shop');
    outside = await cluster.segment.neighbour('stack-client', `${CLIENT}/24`);
    const labels = ['weir.service=site:80', 'weir.publish=8080:80'];
    await start(cluster.hosts[1]!, 'site', { network: 'shop', labels });
  },
);
after(() => cluster?.[Symbol.asyncDispose]());

async function page(): Promise<string> {
  return (await outside.attempt(['curl', '-sm2', '192.168.80.1:8080'])).stdout.trim();
}

for (const encryption of ['off', 'on'])
  relay.test(
    `rules see requests and replies of a relayed client, with encryption ${encryption}`,
    async (host) => {
      if (encryption === 'on') await host.weir('cluster', 'encryption', 'on');
      for (const match of [
        `-s ${CLIENT} -p tcp --dport 80`,
        `-d ${CLIENT} -p tcp --sport 80`,
        '-p tcp -m conntrack --ctorigdstport 8080',
      ]) {
        await until('the backend answers', async () => (await page()) === 'site');
        const rule = ['DOCKER-USER', ...match.split(' '), '-j', 'DROP'];
        await host.run(['iptables', '-I', ...rule]);
        assert.equal(await page(), '', match);
        await host.run(['iptables', '-D', ...rule]);
      }
    },
  );
