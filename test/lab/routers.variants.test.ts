/** Tests routes via a neighbour, and that egress rules hold against a checksum that is written after the check. */
import assert from 'node:assert/strict';
import { createInterface } from 'node:readline';
import { checksumErrors } from '../kernel/late-checksum.ts';
import { setPolicy } from './api.ts';
import { IMAGE, start } from './containers.ts';
import type { LabHost } from './host.ts';
import { create, refused } from './network-tests.ts';
import { ADMIN, answers, beside, dropped, page, routerLab, shell, WORLD } from './router-lab.ts';
import { until } from './run.ts';

const { tests, world } = routerLab('routers');
const [ALLOWED, DENIED] = [5000, 6000];
const RECEIVER = `for (const port of [${ALLOWED}, ${DENIED}])
  require('dgram').createSocket('udp4').on('message', () => console.log(port)).bind(port, () => console.log('bound'))`;
const TO_ALLOWED = { toEntities: ['world'], toPorts: [{ ports: [{ port: `${ALLOWED}`, protocol: 'UDP' }] }] };
const BOX_RULES = [{ endpointSelector: { matchLabels: { role: 'box' } }, egress: [TO_ALLOWED] }];

/** Returns the index of the host's end of a container's veth pair. */
async function ifindexOf(host: LabHost, container: string): Promise<number> {
  return Number(await shell(host, container, 'cat /sys/class/net/eth0/iflink'));
}

async function hasOffload(host: LabHost, container: string): Promise<boolean> {
  const features = await beside(host, container, 'ethtool', '-k', 'eth0');
  return ['tx-checksumming: on', 'tcp-segmentation-offload: on'].every((line) => features.includes(line));
}

tests.test(
  'a route via a neighbour leads there and never to the uplink, and obeys egress rules',
  async (host) => {
    await create(host, 'net');
    const labels = ['role=router', `weir.sources=${WORLD}`];
    const router = await start(host, 'router', { network: 'net', labels, flags: ADMIN });
    const plain = await start(host, 'plain', { network: 'net', flags: ADMIN });
    await start(host, 'client', { network: 'net', labels: ['role=client'], flags: ADMIN });
    for (const name of ['router', 'plain']) await shell(host, name, `ip addr add ${WORLD}/32 dev lo`);
    await answers(host, 'client', WORLD, 'world');

    await shell(host, 'client', `ip route add ${WORLD} via ${plain}`);
    assert.equal(await page(host, 'client', WORLD), '');
    await dropped(host, 'weir.sources');
    await shell(host, 'client', `ip route replace ${WORLD} via ${router}`);
    await answers(host, 'client', WORLD, 'router');

    const toAddress = { toCIDR: [`${WORLD}/32`], toPorts: [{ ports: [{ port: '80', protocol: 'TCP' }] }] };
    const egress = [{ toEndpoints: [{ matchLabels: { role: 'router' } }] }, toAddress];
    await setPolicy(host, [{ endpointSelector: { matchLabels: { role: 'client' } }, egress }]);
    await answers(host, 'client', WORLD, 'router');
    assert.equal(await page(host, 'client', WORLD, 81), '');

    const mistaken = ['run', '--rm', '--network', 'net', '-l', 'weir.sources=vpn', IMAGE, 'true'];
    refused(
      await host.attemptDocker(...mistaken),
      /label weir\.sources: "vpn" is neither an address nor a CIDR/,
    );
  },
);

tests.test(
  'a checksum offset does not lead past egress rules, from the start or after an import',
  async (host) => {
    const arrived: string[] = [];
    const receiver = world().background([process.execPath, '-e', RECEIVER]);
    createInterface({ input: receiver.stdout! }).on('line', (line) => arrived.push(line));
    await until('the receiver listens', async () => arrived.length === 2);
    // a network card completes checksums, but a veth pair passes them on as they are
    await host.run(['ethtool', '-K', 'eth0', 'tx', 'off']);
    await create(host, 'boxes');
    const addresses = new Map<string, string>();
    const startBox = async (name: string): Promise<void> => {
      addresses.set(name, await start(host, name, { network: 'boxes', labels: ['role=box'] }));
    };
    /** Returns the ports that a disguised datagram to the denied port and then a plain one have reached. */
    const send = async (name: string): Promise<number[]> => {
      const ifindex = await ifindexOf(host, name);
      const links = JSON.parse(await host.run(['ip', '-j', 'link'])) as {
        ifindex: number;
        address: string;
      }[];
      const mac = links.find((link) => link.ifindex === ifindex)?.address;
      const command = `late-checksum eth0 ${mac} ${addresses.get(name)} ${WORLD} ${ALLOWED}`;
      arrived.length = 0;
      await shell(host, name, `${command} ${DENIED}`, `${command} ${ALLOWED}`);
      await until('the allowed datagram arrives', async () => arrived.includes(String(ALLOWED)));
      return arrived.map(Number);
    };

    await startBox('early');
    // If the kernel corrects the offset, it arrives at the allowed port with a wrong checksum.
    const hasArrived = async (): Promise<boolean> =>
      (await send('early')).includes(DENIED) ||
      checksumErrors(await world().run(['cat', '/proc/net/snmp'])) > 0;
    await until('without rules, the datagram arrives', hasArrived);
    await setPolicy(host, BOX_RULES);
    await startBox('late');
    for (const name of ['early', 'late']) {
      assert.deepEqual(await send(name), [ALLOWED], name);
      assert.equal(await hasOffload(host, name), true, name);
    }

    await host.run(['ip', 'link', 'delete', 'weirsum']);
    await until('the agent has repaired the device', async () =>
      (await host.attempt(['ip', 'link', 'show', 'weirsum'])).stdout.includes('LOWER_UP'),
    );
    await host.weir('status'); // answered after the repair has ended
    await host.killAgent();
    assert.deepEqual(await send('late'), [ALLOWED], 'without the agent');
  },
);
