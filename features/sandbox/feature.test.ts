import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  type AuditChange,
  Listeners,
  silentLog,
  Supervisor,
  type TaskOptions,
} from '../../base/core/index.ts';
import { ALLOW_LABEL } from '../../policy/index.ts';
import {
  allowsSubsystem,
  allowTableSubsystem,
  jobsSubsystem,
  jobTableSubsystem,
  lastReviewSubsystem,
} from './feature.ts';
import { Containers, labelRules } from './host.test-support.ts';
import { Jobs } from './jobs.ts';

const storeOf = (...values: object[]) => ({ list: async () => values.map((value) => ({ value })) });

test('a restart brings back the allows that have not expired, with their identity and the names of their containers', async () => {
  const allows = [
    { rule: 'db:5432', addedAt: 1 },
    { rule: 'old.example:443', addedAt: 1, expiresAt: 2 },
    { rule: 'new.example:443', addedAt: 1, expiresAt: Number.MAX_SAFE_INTEGER },
  ];
  const { policyLabels } = labelRules();
  let identityIn = (_: string): unknown => undefined;
  const subsystem = await allowTableSubsystem.open({
    store: storeOf({ containerId: 'id-web', sandbox: 'one', keepsFormer: false, allows }),
    extensions: { allowIn: { set: (find: typeof identityIn) => (identityIn = find) } },
    policyLabels,
  } as never);
  await subsystem.restore?.();
  const label = `${ALLOW_LABEL}=id-web`;
  assert.deepEqual([identityIn('one'), identityIn('two')], [{ label, keepsFormer: false }, undefined]);
  const rules = JSON.stringify(policyLabels.rulesOf(['container:weir.egress=none', label]));
  assert.deepEqual([rules.includes('new.example'), rules.includes('old.example')], [true, false]);
  assert.ok(policyLabels.hasName('db'));
});

test('an allow that ends by itself has a line in the audit log', async () => {
  const lines: [object, AuditChange][] = [];
  const { allows } = await allowsSubsystem.open({
    ...{ ...labelRules(), endpoints: new Containers(), supervisor: new Supervisor(silentLog) },
    requests: { onRequest: new Listeners() },
    extensions: { policyWarnings: [] },
    auditLog: { write: (origin: object, change: AuditChange) => lines.push([origin, change]) },
  } as never);
  const container = { container: 'web', containerId: 'id-web' };
  for (const ended of [[], [{ rule: 'a.example:443', expiresAt: 'now' }]])
    allows.onEnded.emit('expire', { ...container, allows: ended } as never);
  assert.deepEqual(lines, [
    [{ origin: 'agent' }, { event: 'allow.expire', ...container, rules: ['a.example:443'] }],
  ]);
});

test('an agent that stops suspends the timed allows, unless a timer ends them or it has never served', async () => {
  const stepsOf = async (outlivesAgent: boolean, serves: boolean): Promise<string[]> => {
    const steps: string[] = [];
    const allows = { suspendTimed: () => steps.push('suspend'), review: () => steps.push('review') };
    const subsystem = await lastReviewSubsystem.open({ allows, deadlines: { outlivesAgent } } as never);
    if (serves) await subsystem.serve?.();
    await subsystem.close?.();
    return steps;
  };
  assert.deepEqual(await stepsOf(false, true), ['suspend']);
  assert.deepEqual(await stepsOf(true, true), ['review']);
  assert.deepEqual(await stepsOf(false, false), []);
});

test('a wrong weir.localhost keeps a container from starting, but not from being restored', async () => {
  type Membership = { join(member: object): Promise<void> };
  const extensions = {
    addressLabels: [] as ((labels: string[], addresses: string[]) => unknown)[],
    labelChecks: [] as ((labels: object) => void)[],
    memberships: [] as ((next: Membership) => Membership)[],
  };
  const [policyLabels, joined] = [{ isRestoring: false }, [] as unknown[]];
  const { sharedRoutes } = await jobTableSubsystem.open({
    store: storeOf(),
    extensions,
    policyLabels,
  } as never);
  const membership = extensions.memberships[0]!({ join: async (member) => void joined.push(member) });
  const join = (name: string, ports: string) =>
    membership.join({ containerId: name, containerName: name, labels: { 'weir.localhost': ports } });
  const invalid = { code: 'POLICY_LABEL_INVALID' };
  assert.throws(() => extensions.labelChecks[0]?.({ 'weir.localhost': '0' }), invalid);
  await assert.rejects(join('wrong', '65536'), invalid);
  await join('new', '11434');
  policyLabels.isRestoring = true;
  await join('restored', 'http');
  const starts = await sharedRoutes?.listStarts?.({} as never);
  assert.deepEqual([joined.length, starts?.map(({ container }) => container)], [2, ['new']]);
  assert.deepEqual(extensions.addressLabels[0]?.([], ['10.210.0.2']), []);
});

test('the processes of weir run are checked only while there is a job, and a new job wakes that task', async (context) => {
  const [jobTable, tasks, steps] = [{ jobs: new Map() }, [] as TaskOptions[], [] as string[]];
  for (const name of ['review', 'start'] as const)
    context.mock.method(Jobs.prototype, name, async () => void steps.push(name));
  const supervisor = { start: (task: TaskOptions) => (tasks.push(task), { wake: () => steps.push('wake') }) };
  const subsystem = await jobsSubsystem.open({ jobTable, supervisor } as never);
  await subsystem.serve?.();
  const run = async () => tasks[0]?.run(new AbortController().signal, () => {});
  assert.equal(await run(), undefined);
  await subsystem.sharedRoutes?.startJob?.({ id: 'web', request: {} } as never);
  jobTable.jobs.set('web', {});
  assert.equal(typeof (await run()), 'number');
  assert.deepEqual(steps, ['review', 'start', 'wake', 'review']);
});
