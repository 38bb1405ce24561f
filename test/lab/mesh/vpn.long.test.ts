/** Two sites whose only path is the users' own WireGuard between their hosts. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { keyPair } from '../encrypted-lab.ts';
import type { LabHost } from '../host.ts';
import { Guest } from '../mesh-guest.ts';
import { MeshLab } from '../mesh-lab.ts';
import { exitCode, until } from '../run.ts';

const [EU, US] = ['100.64.0.1', '100.64.0.2'];

/** The VPN ends when the result is disposed. */
async function startVpn(
  host: LabHost,
  address: string,
  secret: string,
  peer: string,
): Promise<AsyncDisposable> {
  const child = host.machine.background(['wireguard-go', '-f', 'vpn0']);
  const ended = exitCode(child);
  const set = `wg set vpn0 listen-port 51820 private-key /dev/stdin peer ${peer} allowed-ips 100.64.0.0/24`;
  await until(
    'the VPN is set up',
    async () => (await host.attempt(['sh', '-c', `echo ${secret} | ${set}`])).code === 0,
  );
  await host.run(['sh', '-ec', `ip address add ${address}/24 dev vpn0; ip link set vpn0 up mtu 1420`]);
  return {
    [Symbol.asyncDispose]: async () => {
      child.kill();
      await ended;
    },
  };
}

test('clusters connect through a VPN, and again after it was down', async () => {
  const sites = [
    { name: 'eu', agentFlags: ['--mesh-address', EU] },
    { name: 'us', agentFlags: ['--mesh-address', US], isBehindNat: true },
  ];
  await using lab = await MeshLab.start(sites, { isWithoutDocker: true });
  const [eu, us] = [lab.site('eu'), lab.site('us')];
  for (const port of [2483, 8475]) await eu.cut({ port });
  const [euKey, usKey] = [await keyPair(), await keyPair()];
  const dial = `${euKey.shared} endpoint ${eu.addressOf()}:51820 persistent-keepalive 1`;
  await using vpns = new AsyncDisposableStack();
  vpns.use(await startVpn(eu.host, EU, euKey.secret, usKey.shared));
  const vpn = vpns.use(await startVpn(us.host, US, usKey.secret, dial));
  await lab.init();
  await lab.connect('eu', 'us');
  await lab.createNetwork('shop', '--ipv6');
  const [web, api] = [await Guest.start(eu.host, 'web'), await Guest.start(us.host, 'api')];
  const expectDownloads = async (): Promise<void> => {
    await Promise.all([web.untilReaches(api), api.untilReaches(web)]);
    for (const [from, to] of [
      [web, api],
      [api, web],
    ] as const)
      for (const address of [to.ipv4, to.ipv6]) assert.ok(await from.downloads(address), address);
  };
  await expectDownloads();

  await vpn[Symbol.asyncDispose]();
  await lab.untilState('eu', 'us', 'unreachable');
  await lab.untilState('us', 'eu', 'unreachable');
  assert.equal(await api.get(web.ipv4), '');
  vpns.use(await startVpn(us.host, US, usKey.secret, dial));
  await lab.untilState('eu', 'us', 'connected', 90_000);
  await expectDownloads();
});
