import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { type api, Listeners, silentLog, Supervisor } from '../../base/core/index.ts';
import { questionsTo } from '../../cluster/questions.test-support.ts';
import { PolicyRepository } from '../../network/index.ts';
import { expirySubsystem, protectFeature, protectSubsystem, reviewSubsystem } from './feature.ts';
import { DB_OUT, enforcedSite, Site } from './site.test-support.ts';

const nothing = (): void => {};

test('a host refuses to join a cluster whose policy lacks its protection', async () => {
  const { state, rules } = (await enforcedSite()).policy;
  const guards: { checkJoin(shared: object): Promise<void> }[] = [];
  await protectSubsystem.open({
    config: { stateDir: '' },
    datapath: { enforcement: {}, onActivated: new Listeners() },
    policy: { rules, narrowing: { set: nothing }, onRequire: { add: nothing } },
    questions: { handle: nothing },
    protection: { set: nothing },
    explainer: { set: nothing },
    membershipHooks: { guards },
  } as never);
  const joinWith = (value: object) => guards[0]!.checkJoin({ get: async () => ({ value }) });
  await assert.rejects(joinWith({ revision: 1, rules: [] }), { code: 'PROTECTION_LOST' });
  await joinWith(state);
});

test('a new entry goes to the log and the webhooks once, and into a file that weir cleanup removes', async () => {
  const stateDir = temporaryFolder();
  const [site, sent, logged] = [await enforcedSite(), [] as object[], [] as string[]];
  const withdrawn: string[] = [];
  const review = await reviewSubsystem.open({
    protector: site.protector,
    config: { stateDir },
    notifier: { send: (entry: object) => sent.push(entry), withdraw: (id: string) => withdrawn.push(id) },
    log: { info: (line: string) => logged.push(line) },
  } as never);
  site.connect(DB_OUT, DB_OUT);
  const [entry] = (await site.entries()).values();
  const text = 'shop/db: it tried 203.0.113.9:443.';
  assert.deepEqual(
    [sent, logged],
    [[{ kind: 'denied', id: entry?.id, text, isUrgent: false }], [`denied: ${text}`]],
  );
  await site.decide('allow', `denied ${DB_OUT}/tcp`);
  await site.entries();
  assert.ok(withdrawn.includes(entry!.id));
  await review.close?.();
  assert.deepEqual(
    protectFeature.stateFiles,
    [...readdirSync(stateDir), 'outages.json', 'habits.json', 'rule-uses.json'].map((name) => `${name}*`),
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
    deadlines: { set: () => {} },
    supervisor: new Supervisor(silentLog),
  } as never);
  await expiry.serve?.();
  await expiry.close?.();
  site.expect([], [DB_OUT]);
});

/** Opens the subsystem with the containers of a site. */
async function openOn(site: Site) {
  const records = { get: async () => undefined, put: async () => {}, delete: async () => {} };
  const policy = new PolicyRepository({ records, target: { apply: nothing, check: nothing } });
  const hooks = { stateOf: (_name: string, _labels: readonly string[]): string => 'off' };
  const events: string[] = [];
  const list = async () => ({ containers: site.listed, unavailable: [] });
  const subsystem = await protectSubsystem.open({
    config: { stateDir: '', policyLabels: 'on', historyDays: 1 },
    datapath: {
      onActivated: new Listeners(),
      enforcement: { context: { mode: 'default', groupOf: () => 1 } },
      endpoints: {
        list: () => [
          {},
          ...Array.from(site.members.values(), ({ name, labels }) => ({
            owner: { containerName: name, labels },
          })),
        ],
      },
    },
    ...{ policy, ps: { list, listHere: list }, extensions: { requestProxy: {} } },
    policyLabels: { rulesOf: () => [], requireProxyFor: nothing, use: async () => {} },
    collectSeen: async () => ({ seen: [], running: [], lookups: [], coveredSeconds: 0 }),
    questions: questionsTo(),
    endpoints: { list: () => [] },
    protection: { set: (given: object) => Object.assign(hooks, given) },
    explainer: { set: nothing },
    membershipHooks: { guards: [] },
    audited: (_call: unknown, event: string, change: () => unknown) => (events.push(event), change()),
  } as never);
  const change = async (request: Partial<api.ProtectionRequest>) =>
    subsystem.routes?.changeProtection?.({ body: () => request } as never);
  return { hooks, events, change, status: async () => subsystem.status?.['protect']?.() };
}

test('a command needs either names or all, and has a line in the audit log unless it is a dry run', async () => {
  const site = new Site(['shop/web', 'blog/web']);
  const { hooks, events, change } = await openOn(site);
  const learners = (): string[] =>
    [...site.members].flatMap(([id, { name, labels }]) =>
      hooks.stateOf(name, labels) === 'learning' ? id : [],
    );
  for (const selection of [{}, { all: true, names: ['shop'] }])
    await assert.rejects(change({ action: 'learn', ...selection }), { code: 'REQUEST_INVALID' });
  await change({ action: 'learn', names: ['shop'], dryRun: true });
  assert.deepEqual([events, learners()], [[], []]);
  await change({ action: 'learn', names: ['shop'] });
  assert.deepEqual([events, learners()], [['protect.learn'], ['shop/web']]);
});

test('the status counts the projects by their state, and warns of an enforced container that is open', async () => {
  const site = new Site(['shop/web', 'blog/web', 'wiki/web']);
  const { change, status } = await openOn(site);
  assert.equal(await status(), undefined);
  await change({ action: 'learn', all: true });
  await change({ action: 'enforce', names: ['shop'] });
  const { state, details } = (await status())!;
  assert.deepEqual([state, details], ['ok', { enforced: 1, learning: 2, openEntries: 0 }]);
  const open = { state: 'open' };
  const container = { name: 'shop-web-1', project: 'shop', service: 'web', bypasses: [] };
  site.listed.push({ ...container, ingress: open, egress: open } as never);
  assert.equal((await status())?.state, 'warning');
});

test('the open entries outlast a restart, and later flows are added to them', async (context) => {
  const stateDir = temporaryFolder();
  const flowLog = { onFlow: new Listeners<[kind: object, occurrence: object]>() };
  const open = async ({ protector }: Site) =>
    reviewSubsystem.open({
      protector,
      config: { stateDir },
      log: silentLog,
      notifier: { withdraw: nothing, send: nothing },
      flowLog,
    } as never);
  const [before, after] = [await enforcedSite(), await enforcedSite()];
  const first = await open(before);
  before.connect(DB_OUT);
  await first.close?.();
  await (await open(after)).restore?.();
  assert.deepEqual(await after.open(), [`denied ${DB_OUT}/tcp`]);
  const addFlow = context.mock.method(after.protector.entries, 'addFlow', nothing);
  flowLog.onFlow.emit({}, {});
  assert.equal(addFlow.mock.callCount(), 1);
});
