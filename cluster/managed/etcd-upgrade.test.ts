import assert from 'node:assert/strict';
import { mkdirSync, readFileSync, readlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { silentLog } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { installEtcd } from './installed-etcd.test-support.ts';
import { ManagedCluster } from './managed-cluster.ts';
import { REVOKED_FILE } from './membership.ts';

interface Member {
  /** Returns what a new agent on this host has. */
  open: () => ManagedCluster;
  pid: () => number;
}

/** Starts a member that has worked with a version. */
async function startMember(t: TestContext, version: string): Promise<Member> {
  const stateDir = temporaryFolder();
  const open = (): ManagedCluster => new ManagedCluster({ stateDir, node: 'host1', log: silentLog });
  const managed = open();
  const { path } = managed.folder;
  t.after(() => managed.leave());
  const etcd = { peers: '', state: 'new' } as const;
  await managed.folder.write({ cluster: 'shop', node: 'host1', address: '192.0.2.1', urls: [], etcd });
  mkdirSync(join(path, 'etcd'));
  writeFileSync(join(path, REVOKED_FILE), '');
  await managed.start();
  await managed.keepVersion(version);
  const pid = (): number => Number(readFileSync(join(path, 'etcd.pid'), 'utf8'));
  await eventually(() => assert.match(readlinkSync(`/proc/${pid()}/exe`), /program$/));
  return { open, pid };
}

for (const [version, isReplaced] of [
  ['3.5.37', true],
  ['3.6.18', false],
] as const)
  test(`a restart of the agent ${isReplaced ? 'is advised, and replaces' : 'is not advised, and keeps'} etcd 3.5.16 if ${version} is installed`, async (t) => {
    using etcd = installEtcd('3.5.16');
    const { open, pid } = await startMember(t, '3.5.16');
    const [before, managed] = [pid(), open()];
    etcd.upgrade(version);
    const advice = await managed.comparison.differences(t.signal);
    await managed.start();
    assert.deepEqual([advice.length > 0, pid() !== before], [isReplaced, isReplaced]);
    assert.equal(managed.etcdProblem, undefined);
  });

test('etcd 3.6 is not started with the data of 3.5.16 until a later 3.5 has worked with it', async (t) => {
  using etcd = installEtcd('3.5.16');
  const { open, pid } = await startMember(t, '3.5.16');
  const managed = open();
  const startsWith = async (version: string): Promise<boolean> => {
    const before = pid();
    etcd.upgrade(version);
    await managed.restartEtcd();
    return pid() !== before;
  };
  assert.equal(await startsWith('3.6.18'), false);
  assert.match(managed.etcdProblem ?? '', /3\.6\.18 is not started with the data of 3\.5\.16: .* 3\.5\.26/);
  assert.deepEqual([await startsWith('3.5.37'), managed.etcdProblem], [true, undefined]);
  await managed.keepVersion('3.5.37');
  assert.equal(await startsWith('3.6.18'), true);
});

test('a host that becomes a member again starts any etcd, whichever has written its former data', async (t) => {
  using etcd = installEtcd('3.5.16');
  const managed = (await startMember(t, '3.5.16')).open();
  await managed.retire();
  etcd.upgrade('3.6.18');
  mkdirSync(join(managed.folder.path, 'etcd'));
  await managed.becomeMember('');
  assert.equal(managed.etcdProblem, undefined);
});

for (const [reason, remedy] of [
  ['membership: too many learner members in cluster', /; first install etcd 3\.5\.26 or a later 3\.5/],
  ['invalid downgrade; server version is lower', /; install the newer etcd again/],
] as const)
  test(`a member that ends with "${reason}" keeps its data, and names the remedy`, async (t) => {
    using etcd = installEtcd('3.5.37');
    const managed = (await startMember(t, '3.5.37')).open();
    etcd.upgrade('3.6.18', `echo "${reason}"; exit 1`);
    for (let round = 0; round < 3; round++) {
      await (round === 0 ? managed.restartEtcd() : managed.start());
      await eventually(() => assert.equal(managed.failure, reason));
    }
    assert.equal(managed.isDamaged, false);
    assert.match(managed.etcdProblem ?? '', remedy);
  });
