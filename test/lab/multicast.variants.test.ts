/** Tests the discovery of other containers by broadcast and multicast, on Docker's bridge and on weir. */
import assert from 'node:assert/strict';
import { setPolicy } from './api.ts';
import { addressOf, start } from './containers.ts';
import type { LabHost } from './host.ts';
import { create, networkTests } from './network-tests.ts';
import { until } from './run.ts';

const test = networkTests('multicast');
const PORT = '5353';
const SERVER = ['probe', 'mirror', PORT];

/** Returns the sources of all replies to a datagram. */
async function discover(host: LabHost, from: string, address: string): Promise<string[]> {
  const { stdout } = await host.attemptDocker('exec', from, 'probe', 'discover', address, PORT);
  return stdout.split('\n').filter(Boolean).toSorted();
}

test(
  'containers discover all others of their network by broadcast and multicast, as on Docker’s bridge',
  ['on-bridge', 'on-weir', 'other'],
  async (host) => {
    const subnets = ['--subnet', '172.30.1.0/24', '--subnet', 'fd00:88::/64'];
    await host.docker('network', 'create', '--ipv6', ...subnets, 'on-bridge');
    for (const network of ['on-weir', 'other']) await create(host, network, '--ipv6');
    await start(host, 'elsewhere', { network: 'other', command: SERVER });
    for (const network of ['on-bridge', 'on-weir']) {
      const client = `client-${network}`;
      const own = await start(host, client, { network, command: ['cat'], flags: ['-i'] });
      const servers = [1, 2].map((number) => `server${number}-${network}`);
      for (const name of servers)
        await start(host, name, { network, command: SERVER, labels: [`name=${name}`] });
      const expected = await Promise.all(servers.map((name) => addressOf(host, name, network)));
      for (const address of ['255.255.255.255', own.replace(/\d+$/, '255'), '224.0.0.251'])
        assert.deepEqual(await discover(host, client, address), expected.toSorted(), `${network} ${address}`);
      // the bridge’s containers reply from link-local addresses
      await until(`${network}: both reply by IPv6`, async () => {
        return (await discover(host, client, 'ff02::fb%eth0')).length === 2;
      });
    }
    const name = 'server1-on-weir';
    await setPolicy(host, [{ endpointSelector: { matchLabels: { name } }, ingress: [{}] }]);
    const open = await addressOf(host, 'server2-on-weir', 'on-weir');
    assert.deepEqual(await discover(host, 'client-on-weir', '224.0.0.251'), [open], 'policy denies one');
    await setPolicy(host, []);
  },
);
