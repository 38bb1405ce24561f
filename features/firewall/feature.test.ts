/** How the agent connects the firewall to the policy, the address sets, the cluster and netfilter's events. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { Listeners, silentLog, type TaskOptions } from '../../base/core/index.ts';
// past the index: no request may reach the kernel's log of packets.
import { NetlinkSocket } from '../../base/kernel/netlink/socket.ts';
import { ManualSupervisor, openSubsystem } from '../../network/subsystems/node.test-support.ts';
import type { Rule } from '../../policy/index.ts';
import { entriesOf } from '../block/host.test-support.ts';
import { ClientRecorder } from './clients/client-recorder.ts';
import {
  firewallCommandsSubsystem,
  firewallFeature,
  hostFirewallSubsystem,
  hostFlowsSubsystem,
  stampsSubsystem,
} from './feature.ts';
import { FirewallTable } from './firewall-table.ts';
import { Host, MASQUERADE_PORTS, ruleOf } from './firewall.test-support.ts';
import { HostFirewall } from './host-firewall.ts';
import { Lockout } from './lockout-checks.ts';
import { OffloadedConnections } from './offloaded-connections.ts';

const OFFICE = ruleOf('@office:22');

/** An extension point that keeps its function. */
class Slot<Value> {
  value!: Value;

  set(value: Value): void {
    this.value = value;
  }
}

/** Replaces methods by some that only note their calls. */
function noteCalls<T extends object>(context: TestContext, object: T, names: (keyof T & string)[]): string[] {
  const calls: string[] = [];
  for (const name of names)
    context.mock.method(object as Record<string, () => void>, name, () => void calls.push(name));
  return calls;
}

async function openFirewall(context: TestContext, config: object = {}) {
  const host = new Host(context);
  noteCalls(context, FirewallTable.prototype, ['write', 'resume', 'close']);
  const events = {
    ...{ onNodes: new Listeners(), onManaged: new Listeners(), onVisitors: new Listeners() },
    ...{ onNotified: new Listeners(), onChains: new Listeners<[never[]]>() },
    ...{ onSetPrepare: new Listeners(), onSetChanged: new Listeners() },
  };
  const extensions = {
    ruleCheck: new Slot<(rules: Rule[]) => void>(),
    ruleWriter: new Slot<(write: (rules: Rule[]) => void) => (rules: Rule[]) => void>(),
    ruleLoader: new Slot<(load: () => Promise<void>) => (policy: object) => Promise<void>>(),
    beforeCommit: [] as (() => Promise<void>)[],
  };
  const [modes, sparedNetworks] = [[] as unknown[], [] as (() => unknown)[]];
  const { hostFirewall, status } = await hostFirewallSubsystem.open({
    ...{ extensions, sparedNetworks, log: silentLog, supervisor: host.supervisor },
    config: {
      ...{ stateDir: host.stateDir, nodeName: 'one', nodeLabels: [], etcd: [] },
      ...{ masqueradePorts: MASQUERADE_PORTS, ...config },
    },
    cluster: { nodes: { list: () => [] } },
    managed: { onChange: events.onManaged, visitors: [] },
    etcdVisitors: { onChange: events.onVisitors },
    storedLists: { ...events, set: (name: string) => host.sets.get(name) },
    datapath: {
      ipcache: { ...events, sources: { nodes: [] } },
      uplinks: { exits: [] },
      hostRouting: { ...events, update: () => events.onChains.emit([]) },
      enforcement: { setHost: (subject?: { isAudit: boolean }) => modes.push(subject?.isAudit) },
    },
  } as never);
  return { host, hostFirewall, status, events, extensions, modes, sparedNetworks };
}

test('the programs get the mode of the firewall, and no host while it is off', async (context) => {
  const { hostFirewall, modes } = await openFirewall(context);
  for (const mode of ['audit', 'off'] as const) await hostFirewall.setMode(mode);
  assert.deepEqual(modes, [false, true, undefined]);
});

test('the firewall follows the hosts, the visitors of etcd, its sets, and changes of netfilter', async (context) => {
  const { events } = await openFirewall(context);
  const names = ['review', 'restoreIfGone', 'repair', 'prepareSet', 'followSets'] as const;
  const calls = noteCalls(context, HostFirewall.prototype, [...names]);
  const callsAfter = ([name, event]: [string, { emit(chains: never[]): unknown }]) => {
    event.emit([]);
    return [name, calls.splice(0).join()];
  };
  assert.deepEqual(Object.fromEntries(Object.entries(events).map(callsAfter)), {
    ...{ onNodes: 'review', onManaged: 'review', onVisitors: 'review' },
    ...{ onNotified: 'restoreIfGone', onChains: 'repair,review' },
    ...{ onSetPrepare: 'prepareSet', onSetChanged: 'followSets' },
  });
});

test('the policy refuses rules with a missing set', async (context) => {
  const { host, extensions } = await openFirewall(context);
  const check = (): void => extensions.ruleCheck.value([OFFICE]);
  assert.throws(check, { code: 'FIREWALL_SET' });
  host.sets.set('office', entriesOf('20.0.0.1'));
  check();
});

test('the rules of the policy reach the firewall, and return from it into a store that is empty', async (context) => {
  const { hostFirewall, extensions, sparedNetworks } = await openFirewall(context);
  const [rules, steps] = [[ruleOf('20.0.0.0/24:22')], [] as string[]];
  extensions.ruleWriter.value(() => void steps.push('programs'))(rules);
  assert.equal(hostFirewall.stamp, undefined);
  for (const commit of extensions.beforeCommit) await commit();
  assert.notEqual(hostFirewall.stamp, undefined);
  const policy = { revision: 1, import: async () => void steps.push('import') };
  await extensions.ruleLoader.value(async () => void steps.push('load'))(policy);
  assert.deepEqual(steps, ['programs', 'load', 'import']);
  assert.equal(sparedNetworks.length, 1);
});

test('the status checks netfilter only for a host with rules, and names a set that has gone', async (context) => {
  const { hostFirewall, status, events } = await openFirewall(context);
  const read = async () => status?.['host-firewall']?.();
  assert.deepEqual([await read(), events.onChains.count], [undefined, 0]);
  hostFirewall.apply([OFFICE], () => {});
  assert.match((await read())?.message ?? '', /this host has no such set/);
  assert.equal(events.onChains.count, 1);
});

test('former stamps are cleared after a change of the rules, and not after one that keeps them', async (context) => {
  const hostFirewall = await new Host(context).start([ruleOf('world:80')]);
  let wakes = 0;
  const supervisor = { start: (_: TaskOptions) => ({ wake: () => wakes++ }) };
  await (await stampsSubsystem.open({ hostFirewall, supervisor } as never)).serve?.();
  for (const _ of [1, 2]) await hostFirewall.commit();
  assert.equal(wakes, 1);
  hostFirewall.apply([ruleOf('world:25')], () => {});
  assert.equal(wakes, 2);
  await hostFirewall.close();
});

async function openCommands(context: TestContext) {
  const host = new Host(context);
  host.sets.set('office', entriesOf('20.0.0.1'));
  const hostFirewall = await host.start([OFFICE]);
  const calls = noteCalls(context, Lockout.prototype, ['checkRules', 'checkSet']);
  const policy = {
    ...{ onPrepare: new Listeners(), onApplied: new Listeners() },
    onCheck: new Listeners<[Rule[], Rule[], { use(held: unknown): void }], Promise<void>>(),
  };
  const storedLists = {
    onSetCheck: new Listeners<[string, unknown, boolean]>(),
    set: (name: string) => host.sets.get(name),
    holdSets: async () => ({ [Symbol.dispose]: () => {} }),
  };
  const [guards, questions] = [[] as unknown[], [] as string[]];
  await firewallCommandsSubsystem.open({
    ...{ hostFirewall, policy, storedLists, log: silentLog, membershipHooks: { guards } },
    questions: { handle: (question: string) => questions.push(question) },
    blockLists: { store: { noteChange: () => calls.push('update block lists') } },
  } as never);
  return { hostFirewall, calls, policy, storedLists, guards, questions };
}

test('a set that a rule names cannot be emptied, and only --force skips its check for a lock-out', async (context) => {
  const { calls, storedLists } = await openCommands(context);
  const check = (name: string, force: boolean, ...entries: string[]): string => {
    storedLists.onSetCheck.emit(name, entriesOf(...entries), force);
    return calls.splice(0).join();
  };
  assert.throws(() => check('office', true), { code: 'FIREWALL_SET' });
  assert.equal(check('unused', true), '');
  assert.equal(check('office', true, '20.0.0.2'), '');
  assert.equal(check('office', false, '20.0.0.2'), 'checkSet');
});

test('a change of the policy or the membership is checked for a lock-out, and updates the block lists', async (context) => {
  const { hostFirewall, calls, policy, guards, questions } = await openCommands(context);
  const held = { use: () => void calls.push('hold sets') };
  await Promise.all(policy.onCheck.emit([], [OFFICE], held));
  await hostFirewall.commit();
  assert.deepEqual(calls, ['hold sets', 'checkRules', 'update block lists']);
  assert.ok(guards[0] instanceof Lockout);
  assert.equal(questions.length, 2);
  const steps = noteCalls(context, hostFirewall, ['prepareRules', 'settle']);
  for (const event of [policy.onPrepare, policy.onApplied]) event.emit();
  assert.deepEqual(steps, ['prepareRules', 'settle']);
});

test('connections in flowtables are checked from the first rule `flow add` on, and after each change of the firewall', async () => {
  const offloading = firewallFeature.subsystems.find(({ name }) => name === 'host firewall for flowtables')!;
  const [onChains, onChanged] = [new Listeners<[object[]]>(), new Listeners()];
  const [plain, supervisor] = [{ rules: [{}] }, new ManualSupervisor()];
  const subsystem = await openSubsystem(offloading, {
    ...{ supervisor, hostFirewall: { onChanged } },
    datapath: { hostRouting: { onChains, update: () => ({ chains: [plain] }) } },
  });
  const [offloaded] = subsystem.comparisons ?? [];
  assert.ok(offloaded instanceof OffloadedConnections);
  await subsystem.serve?.();
  assert.equal(offloaded.hasFlowtable, false);
  onChains.emit([plain, { rules: [{}, { offloads: true }] }]);
  onChains.emit([plain]);
  onChanged.emit();
  assert.deepEqual([offloaded.hasFlowtable, supervisor.wakeUps], [true, 1]);
  await subsystem.close?.();
  assert.equal(supervisor.tasks.size, 0);
});

test('the log of drops is read only while rules are in force, and the clients are recorded after each change', async (context) => {
  const requests: string[] = [];
  context.mock.method(NetlinkSocket.prototype, 'request', ({ action }: { action: string }) =>
    requests.push(action.split(' ')[0]!),
  );
  context.mock.method(NetlinkSocket.prototype, 'listen', () => ({ [Symbol.dispose]: () => {} }));
  const recorder = noteCalls(context, ClientRecorder.prototype, ['record', 'close']);
  const [hostFirewall, supervisor] = [await new Host(context).start(), new ManualSupervisor()];
  const subsystem = await openSubsystem(hostFlowsSubsystem, { hostFirewall, supervisor, datapath: {} });
  await subsystem.serve?.();
  const requestsAfter = async (change: () => unknown): Promise<string> => {
    await change();
    await supervisor.runAll();
    return requests.splice(0).join();
  };
  assert.equal(await requestsAfter(() => {}), '');
  assert.equal(await requestsAfter(() => hostFirewall.apply([ruleOf('world:80')], () => {})), 'listen');
  assert.equal(supervisor.wakeUps, 2);
  assert.equal(await requestsAfter(() => hostFirewall.setMode('off')), 'leave');
  assert.equal(await requestsAfter(() => hostFirewall.setMode('audit')), 'listen');
  assert.equal(await requestsAfter(() => subsystem.close?.()), 'leave');
  assert.deepEqual([supervisor.tasks.size, recorder], [0, ['record', 'record', 'record', 'record', 'close']]);
  await hostFirewall.close();
});
