/** Encrypted packets between two datapaths, with the WireGuard of the kernel if it has one. Needs no Docker. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import test from 'node:test';
import { fileURLToPath } from 'node:url';
import { Lan } from '../lab/lan.ts';
import type { LabNamespace } from '../lab/namespace.ts';
import { attempt, until } from '../lab/run.ts';
import { specOf } from './datapath-rig.ts';
import { isEmulated } from '../support/needs.ts';
import type { Announcement } from './encrypted-host.ts';

const PROGRAM = fileURLToPath(new URL('encrypted-host.js', import.meta.url));

async function startHost(machine: LabNamespace, number: number) {
  const child = machine.background([process.execPath, PROGRAM, String(number), machine.folder]);
  child.stderr?.pipe(process.stderr);
  const lines = createInterface(child.stdout!)[Symbol.asyncIterator]();
  const own = JSON.parse(String((await lines.next()).value)) as Announcement;
  const connect = async (other: Announcement): Promise<void> => {
    child.stdin?.write(JSON.stringify(other));
    assert.equal((await lines.next()).value, 'connected');
  };
  return { own, connect, container: ['nsenter', `--net=${own.namespace}`] };
}

test('containers and hosts exchange large packets through WireGuard, with IPv4 and IPv6', async (context) => {
  await using lan = await Lan.start('wg-lan');
  const [one, two] = [await lan.neighbour('wg1', '192.0.2.1/24'), await lan.neighbour('wg2', '192.0.2.2/24')];
  await one.run(['sh', '-c', 'echo 1 >/proc/sys/net/ipv4/conf/all/rp_filter']);
  const [client, server] = await Promise.all([startHost(one, 1), startHost(two, 2)]);
  await Promise.all([client.connect(server.own), server.connect(client.own)]);
  const { implementation, problem } = client.own.facts.encryption ?? {};
  context.diagnostic(`WireGuard: ${implementation}`);
  assert.equal(problem, undefined);
  if (isEmulated) assert.equal(implementation, 'kernel');

  const [content, copy] = [randomBytes(1 << 20), join(one.folder, 'copy')];
  writeFileSync(join(two.folder, 'large'), content);
  two.background([...server.container, 'busybox', 'httpd', '-f', '-p', '80', '-h', two.folder]);
  const { ipv4 = '', ipv6 = '' } = specOf(2);
  const download = async (from: string[], address: string): Promise<void> => {
    const curl = [
      ...from,
      'curl',
      '-s',
      '--connect-timeout',
      '2',
      '-m',
      '30',
      '-o',
      copy,
      `http://${address}/large`,
    ];
    await until(`a download from ${address}`, async () => (await attempt(curl)).code === 0);
    assert.ok(readFileSync(copy).equals(content));
  };
  await download(client.container, ipv4);
  await download(client.container, `[${ipv6}]`);
  await download(one.enter([]), ipv4);
  const ping = await attempt([
    ...client.container,
    'busybox',
    'ping',
    '-c',
    '1',
    '-W',
    '5',
    '-s',
    '3000',
    ipv4,
  ]);
  assert.equal(ping.code, 0, ping.stdout);
  const [, received] = (await one.run(['wg', 'show', 'weir-wg1', 'transfer'])).split('\t');
  assert.ok(Number(received) > 3 * content.length, received);
});
