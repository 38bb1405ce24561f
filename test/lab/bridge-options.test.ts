/** Compares the effect of options of Docker's bridge on a bridge network and on a weir network. */
import assert from 'node:assert/strict';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { variants } from '../support/long.ts';
import { callApi, identified, setPolicy } from './api.ts';
import { addressOf, reaches, start } from './containers.ts';
import { cannotConnect, isDenied } from './denials.ts';
import { DRIVERS } from './driver.ts';
import type { LabHost } from './host.ts';
import { withNetworks } from './network-tests.ts';
import { scene } from './scene.ts';

const test = withNetworks(scene('one host'));
const BRIDGE = 'com.docker.network.bridge';

/** Creates the networks `on-bridge` and `on-weir` with the same options. */
async function createBoth(host: LabHost, ...options: string[]): Promise<void> {
  const flags = options.flatMap((option) => ['-o', option]);
  await host.docker('network', 'create', ...flags, 'on-bridge');
  await host.docker('network', 'create', ...DRIVERS, ...flags, 'on-weir');
}

const NETWORKS = ['on-bridge', 'on-weir'] as const;

/** Returns the addresses of the host on which a port is open. */
async function answering(host: LabHost, port: number, addresses: string[]): Promise<string[]> {
  const tried = addresses.map(async (address) => {
    const { stdout } = await host.attempt(['curl', '-s', '-m', '3', `http://${address}:${port}`]);
    return stdout === '' ? [] : [address];
  });
  return (await Promise.all(tried)).flat();
}

test.long('host_binding_ipv4 is the default address of published ports', [...NETWORKS], async (host) => {
  await host.run(['ip', 'addr', 'add', '192.0.2.10/32', 'dev', 'lo']);
  await createBoth(host, `${BRIDGE}.host_binding_ipv4=127.0.0.1`);
  for (const [at, network] of NETWORKS.entries()) {
    const [own, chosen] = [8080 + at, 8090 + at];
    const flags = ['-p', `${own}:80`, '-p', `192.0.2.10:${chosen}:80`];
    await start(host, `server-${network}`, { network, flags });
    const addresses = ['127.0.0.1', '192.0.2.10', '[::1]'];
    assert.deepEqual(await answering(host, own, addresses), ['127.0.0.1'], network);
    assert.deepEqual(await answering(host, chosen, addresses), ['192.0.2.10'], network);
  }
});

test(
  'enable_icc=false isolates the containers of a network from each other',
  [...NETWORKS, 'open'],
  async (host) => {
    await host.run(['ip', 'addr', 'replace', '192.0.2.10/32', 'dev', 'lo']);
    await createBoth(host, `${BRIDGE}.enable_icc=false`);
    for (const [at, network] of variants(NETWORKS.toReversed()).entries()) {
      const port = 8080 + at;
      const server = await start(host, `server-${network}`, { network, flags: ['-p', `${port}:80`] });
      const client = `client-${network}`;
      await start(host, client, { network });
      assert.ok(
        await (network === 'on-weir' ? isDenied : cannotConnect)(host, client, server),
        `${network}: container of the same network`,
      );
      assert.equal(await reaches(host, client, '192.0.2.10', port), true, `${network}: published port`);
      assert.deepEqual(await answering(host, 80, [server]), [server], `${network}: from the host`);
    }
    const endpoints = ['-s', 'container-name:client-on-weir', '-d', 'container-name:server-on-weir'];
    const traced = await host.weirJson<api.TraceResult>('policy', 'trace', ...endpoints, '--dport', '80/tcp');
    assert.equal(traced.verdict, 'denied');
    const [network] = await callApi<api.Network[]>(host, '/v1/networks');
    assert.equal(network?.isolation, 'container');
  },
);

test.long(
  'with enable_icc=false, containers can connect by policy rules or through another network',
  ['closed', 'open'],
  async (host) => {
    await host.docker('network', 'create', ...DRIVERS, '-o', `${BRIDGE}.enable_icc=false`, 'closed');
    await host.docker('network', 'create', ...DRIVERS, 'open');
    const server = await start(host, 'server', { network: 'closed', labels: ['role=server'] });
    await start(host, 'client', { network: 'closed', labels: ['role=client'] });
    await start(host, 'other', { network: 'closed', labels: ['role=other'] });
    const toServer = { toEndpoints: [{ matchLabels: { role: 'server' } }] };
    await setPolicy(host, [
      { endpointSelector: { matchLabels: { role: 'client' } }, egress: [toServer] },
      { endpointSelector: { matchLabels: { role: 'server' } }, ingress: [{ fromEndpoints: [{}] }] },
    ]);
    assert.deepEqual(
      [await reaches(host, 'client', server), await reaches(host, 'other', server)],
      [true, false],
    );
    await setPolicy(host, []);
    assert.ok(await isDenied(host, 'client', server));
    for (const name of ['server', 'client']) await host.docker('network', 'connect', 'open', name);
    await identified(host);
    assert.equal(await reaches(host, 'client', await addressOf(host, 'server', 'open')), true);
    assert.ok(await isDenied(host, 'other', server));
  },
);

const WITHOUT_EFFECT = [
  `${BRIDGE}.name=br-shop`,
  `${BRIDGE}.inhibit_ipv4=false`,
  'com.docker.network.container_iface_prefix=eth',
  'org.example.owner=web-team',
];

test.long(
  'accepts options without an equivalent, like the bridge, and shows a warning',
  [...NETWORKS],
  async (host) => {
    await createBoth(host, ...WITHOUT_EFFECT, 'com.docker.network.driver.mtu=1400');
    for (const network of NETWORKS) {
      await start(host, `server-${network}`, { network });
      const link = await host.docker('exec', `server-${network}`, 'cat', '/sys/class/net/eth0/mtu');
      assert.equal(link, '1400', network);
    }
    const [network] = await callApi<api.Network[]>(host, '/v1/networks');
    assert.deepEqual(network?.ignoredOptions.toSorted(), WITHOUT_EFFECT.toSorted());
    const list = await host.weir('network', 'list');
    assert.match(
      list,
      /^Warning: network on-weir: option com\.docker\.network\.bridge\.name=br-shop has no effect$/m,
    );
    await eventually(() => assert.match(host.agentLog(Infinity), /network option has no effect/));
    const wrong = await host.attemptDocker('network', 'create', ...DRIVERS, '-o', 'weir.mode=x', 'wrong');
    assert.match(wrong.stderr, /unknown network option "weir\.mode"/);
  },
);
