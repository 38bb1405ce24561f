/** Tests clusters whose hosts have public addresses: those of the documentation ranges, on a segment of the lab. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { eventually } from '../../base/core/wait.test-support.ts';
import { peer } from '../support/peers.ts';
import { ClusterLab } from './cluster-lab.ts';
import { reaches } from './containers.ts';
import { capture, download, importTalkImage, LARGE_BYTES, SECRET, startServer } from './encrypted-lab.ts';
import type { LabHost } from './host.ts';
import { createOnAll } from './network-tests.ts';
import { until } from './run.ts';

const PUBLIC = { 4: { start: '203.0.113.', bits: 24 }, 6: { start: '2001:db8:80::', bits: 64 } };
const UNENCRYPTED =
  /the cluster does not encrypt, and 203\.0\.113\.\d is a public address.*allow-unencrypted/;

/** Connects a container on each of two hosts. Returns a function that tells whether the segment sees their data. */
async function connect(first: LabHost, second: LabHost): Promise<() => Promise<boolean>> {
  await Promise.all([first, second].map(importTalkImage));
  await createOnAll([first, second], 'shop');
  const [db] = await Promise.all([startServer(second, 'db'), startServer(first, 'web')]);
  return async () => {
    await until('the containers are connected', () => reaches(first, 'web', db));
    const stop = await capture(first, 'udp');
    assert.equal(await first.runIn('web', ...download(db)), String(LARGE_BYTES));
    const packets = await stop();
    assert.ok(packets.length > LARGE_BYTES / 100, 'the capture has the download');
    return packets.includes(SECRET);
  };
}

/** Runs `work` while `wg` fails on a host. */
async function withoutWg(host: LabHost, work: () => Promise<void>): Promise<void> {
  const wg = await host.run(['sh', '-c', 'command -v wg']);
  await host.run(['mount', '--bind', '/bin/false', wg]);
  await work();
  await host.run(['umount', wg]);
}

const expectStatus = (host: LabHost, line: RegExp): Promise<void> =>
  eventually(async () => assert.match((await host.attemptWeir('status')).stdout, line));

test('a cluster that weir manages encrypts from the start, and refuses a host without WireGuard', async () => {
  await using cluster = await ClusterLab.startWith(['public1', 'public2'], {
    addresses: PUBLIC[4],
    isWithoutEtcd: true,
  });
  const [first, second] = cluster.hosts as [LabHost, LabHost];
  await Promise.all([0, 1].map((index) => cluster.startAgent(index, [])));
  await withoutWg(first, () =>
    assert.rejects(first.weir('cluster', 'init'), /203\.0\.113\.1 encrypts, but on this host wg has failed/),
  );
  const [, token = ''] =
    /and encryption\..*cluster join (\S+)/s.exec(await first.weir('cluster', 'init')) ?? [];
  await withoutWg(second, () =>
    assert.rejects(
      second.weir('cluster', 'join', token),
      /the cluster encrypts, but on this host wg has failed/,
    ),
  );
  await second.weir('cluster', 'join', token);
  assert.equal(await (await connect(first, second))(), false);
  assert.match((await first.attemptWeir('cluster', 'encryption', 'off')).stderr, /others can read and forge/);
  await second.weir('cluster', 'leave');
  await assert.rejects(second.weir('cluster', 'join', token), UNENCRYPTED);
  await cluster.restartAgent(1, ['--allow-unencrypted']);
  await second.weir('cluster', 'join', token);
  await expectStatus(second, /Ok +off, although .*\(allow-unencrypted\)/);
});

test("hosts with IPv6 that start at once with the user's etcd encrypt", async () => {
  await using cluster = await ClusterLab.startWith(['public3', 'public4'], { addresses: PUBLIC[6] });
  await Promise.all([0, 1].map((index) => cluster.startAgent(index)));
  assert.equal(await (await connect(...(cluster.hosts as [LabHost, LabHost])))(), false);
});

test('an unencrypted cluster of 0.5.0 keeps working, warns, and gets a new host only once it encrypts', async () => {
  await using cluster = await ClusterLab.startWith(['public5', 'public6', 'public7'], {
    addresses: PUBLIC[4],
  });
  const [first, second, third] = cluster.hosts as [LabHost, LabHost, LabHost];
  const program = `${peer('release-9e541de7')}/bin/weir`;
  const former = [first, second].map((host, index) =>
    host.spawnAgent(['--node-name', `node${index + 1}`, ...cluster.flags], program),
  );
  await Promise.all(former.map((agent) => agent.ready()));
  const isReadable = await connect(first, second);
  for (const [index, agent] of former.entries()) {
    await agent.stop();
    await cluster.startAgent(index);
    assert.equal(await isReadable(), true);
  }
  await cluster.restartAgent(0);
  await expectStatus(first, /Warning +off, although 203\.0\.113\.1 is a public address/);
  await assert.rejects(cluster.startAgent(2), UNENCRYPTED);
  assert.doesNotMatch(await first.weir('node', 'list'), /node3/);
  await first.weir('cluster', 'encryption', 'on');
  await cluster.startAgent(2);
  assert.equal(await isReadable(), false);
  await expectStatus(third, /Ok +on, /);
});
