/** What the subsystems of secrets connect: policy, labels, renewals and routes. */
import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { type Call, silentLog, type Supervisor } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import type { Member } from '../../network/endpoint/index.ts';
import { Extensions } from '../../network/index.ts';
import { authoritySubsystem, secretsSubsystem } from './feature.ts';
import { BOUND } from './host.test-support.ts';

type TaskOptions = Parameters<Supervisor['start']>[0];

async function open(runDir = '/run/weir') {
  const folder = temporaryFolder();
  const events: string[] = [];
  const tasks: TaskOptions[] = [];
  const start = (task: TaskOptions) => {
    tasks.push(task);
    return { wake: () => void events.push('wake'), stop: async () => void events.push('stop') };
  };
  const extensions = new Extensions();
  const opened = await secretsSubsystem.open({
    config: { stateDir: folder, runDir, presetDir: join(folder, 'presets') },
    datapath: { enforcement: { redeclare: () => void events.push('redeclare') } },
    ...{ log: silentLog, supervisor: { start }, extensions, policyLabels: { requireProxy: () => {} } },
  } as never);
  await opened.serve?.();
  const runTask = () => tasks[0]!.run(new AbortController().signal, () => {});
  return { ...opened, folder, events, extensions, runTask };
}

test('a change of a secret reaches policy, the label and the task that renews secrets', async () => {
  const { renewals, extensions, events } = await open();
  const membership = extensions.memberships[0]!({
    join: async () => void events.push('join'),
    leave: async () => void events.push('leave'),
  });
  const member = sketchOf<Member>({ key: 'bot', labels: { 'weir.secrets': 'a' } });
  await assert.rejects(membership.join(member), { code: 'SECRET_NOT_FOUND' });
  assert.throws(() => extensions.labelChecks[0]!(member.labels), { code: 'SECRET_NOT_FOUND' });
  await renewals.set('a', BOUND);
  assert.deepEqual(extensions.secretNames.value?.('a'), BOUND.names);
  await assert.rejects(membership.join({ ...member, labels: { 'weir.secrets': 'a=b' } }), {
    code: 'POLICY_LABEL_INVALID',
  });
  await membership.join(member);
  await membership.leave('bot');
  assert.deepEqual(events, ['wake', 'redeclare', 'join', 'leave']);
});

test('the task runs commands that are due, rests without any, and ends with them', async (context) => {
  context.mock.timers.enable({ apis: ['Date'], now: Date.now() });
  const { secrets, renewals, runTask, close, events, folder } = await open();
  await renewals.set('typed', { value: 'v' });
  assert.equal(runTask(), undefined);
  const renewal = { command: `touch ${folder}/started; sleep 1000`, everySeconds: 60 };
  await secrets.set('a', () => ({ name: 'a', value: 'v', renewal }));
  context.mock.timers.tick(60_000);
  assert.equal(runTask(), 1_000);
  await eventually(() => assert.ok(existsSync(join(folder, 'started'))));
  await close?.();
  assert.deepEqual([events.at(-1), renewals.problems], ['stop', []]);
  await assert.rejects(renewals.set('b', { command: 'echo v', everySeconds: 60 }), /was interrupted/);
});

test('the managed plugin refuses commands', async () => {
  const { renewals } = await open('/host/run/weir');
  await assert.rejects(renewals.set('a', { command: 'echo v', everySeconds: 60 }), {
    code: 'SECRET_COMMAND_FAILED',
    message: /managed plugin/,
  });
});

test('the route for a rotation replaces the root that containers trust, and logs its fingerprint', async () => {
  const folder = temporaryFolder();
  const { routes } = await authoritySubsystem.open({
    config: { stateDir: folder, runDir: folder },
    log: silentLog,
  } as never);
  const audited: unknown[] = [];
  const before = await routes!.getAuthority!(sketchOf<Call<'getAuthority'>>({}));
  const after = await routes!.rotateAuthority!(
    sketchOf<Call<'rotateAuthority'>>({ audit: (change) => void audited.push(change) }),
  );
  const certificate = readFileSync(join(folder, 'ca/ca.crt'), 'utf8');
  const { fingerprint256: fingerprint } = new X509Certificate(certificate);
  assert.notEqual(before.fingerprint, fingerprint);
  assert.deepEqual([after, audited], [{ certificate, fingerprint }, [{ event: 'ca.rotate', fingerprint }]]);
});
