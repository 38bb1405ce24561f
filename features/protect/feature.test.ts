import assert from 'node:assert/strict';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { silentLog, Supervisor } from '../../base/core/index.ts';
import { expirySubsystem, protectFeature, protectSubsystem, reviewSubsystem } from './feature.ts';
import { DB_OUT, enforcedSite } from './site.test-support.ts';

const nothing = (): void => {};

test('a host refuses to join a cluster whose policy lacks its protection', async () => {
  const { state, rules } = (await enforcedSite()).policy;
  const guards: { checkJoin(shared: object): Promise<void> }[] = [];
  await protectSubsystem.open({
    config: {},
    datapath: { enforcement: {} },
    policy: { rules, narrowing: { set: nothing }, onRequire: { add: nothing } },
    questions: { handle: nothing },
    isLearning: { set: nothing },
    membershipHooks: { guards },
  } as never);
  const joinWith = (value: object) => guards[0]!.checkJoin({ get: async () => ({ value }) });
  await assert.rejects(joinWith({ revision: 1, rules: [] }), { code: 'PROTECTION_LOST' });
  await joinWith(state);
});

test('a new entry goes to the webhooks once, and into a file that weir cleanup removes', async (context) => {
  const stateDir = mkdtempSync(join(tmpdir(), 'weir-review-'));
  context.after(() => rmSync(stateDir, { recursive: true }));
  const [site, sent] = [await enforcedSite(), [] as object[]];
  const review = await reviewSubsystem.open({
    protector: site.protector,
    config: { stateDir },
    notifier: { send: (entry: object) => sent.push(entry) },
  } as never);
  site.connect(DB_OUT, DB_OUT);
  const [entry] = (await site.entries()).values();
  assert.deepEqual(sent, [{ kind: 'denied', id: entry?.id, text: 'shop/db -> 203.0.113.9 443/tcp' }]);
  await review.close?.();
  assert.deepEqual(
    protectFeature.stateFiles,
    readdirSync(stateDir).map((name) => `${name}*`),
  );
});

test('closing the agent withdraws a timed permission', async () => {
  const site = await enforcedSite();
  site.now = Date.now();
  site.connect(DB_OUT);
  await site.decide('allow', `denied ${DB_OUT}/tcp`, { seconds: 86_400 });
  const { protector, policy } = site;
  const expiry = await expirySubsystem.open({
    protector,
    policy,
    redirect: {},
    supervisor: new Supervisor(silentLog),
  } as never);
  await expiry.serve?.();
  await expiry.close?.();
  site.expect([], [DB_OUT]);
});
