/** How the table, the programs and the file for the next boot follow the rules, and what the status says of that. */
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { silentLog } from '../../base/core/index.ts';
import { until } from '../../base/core/wait.test-support.ts';
import { FIRST_REVISION } from '../../network/index.ts';
import type { Rule } from '../../policy/index.ts';
import { entriesOf } from '../block/host.test-support.ts';
import { rescueHostRules } from './feature.ts';
import { Host, MASQUERADE_PORTS, ruleOf } from './firewall.test-support.ts';
import type { HostFirewall } from './host-firewall.ts';
import { ALL_OWN_PORTS } from './own-ports.ts';
import { readSaved, savedContent } from './saved-firewall.ts';
import { fileComparison, firewallMetrics, firewallStatus, guardComparison } from './status.ts';

const [WEB, MAIL] = [ruleOf('world:80'), ruleOf('world:25')];
const { signal } = new AbortController();
const nothing = (): void => {};
const fileOf = ({ stateDir }: Host): string => join(stateDir, 'firewall.json');
const savedRules = ({ stateDir }: Host): Rule[] | undefined =>
  readSaved(stateDir)?.rules.map(({ rule }) => rule);
const rulesOf = ({ policy }: HostFirewall): Rule[] => policy.rules.map(({ rule }) => rule);
const statusOf = (firewall: HostFirewall): string => Object.values(firewallStatus(firewall) ?? {}).join(': ');

/** Asserts that the table is the one that the next boot would load. */
function assertAsSaved(host: Host): void {
  assert.ok(host.table.content);
  assert.deepEqual(
    host.table.content,
    savedContent(readSaved(host.stateDir)!, () => undefined),
  );
}

/** Makes writes of the file fail, also for root. */
function obstruct(host: Host): void {
  rmSync(fileOf(host), { force: true });
  mkdirSync(join(fileOf(host), 'in the way'), { recursive: true });
}

test('rules are in force at once and are saved, and a host without rules has no table, no file and no status', async (context) => {
  const host = new Host(context);
  const firewall = await host.start();
  let [writes, changes] = [0, 0];
  firewall.onChanged.add(() => void changes++);
  for (const rules of [
    [ruleOf('world:25', 'other'), WEB],
    [ruleOf('world:26', 'other'), WEB],
  ])
    firewall.apply(rules, () => void writes++);
  assert.deepEqual([rulesOf(firewall), writes, changes, host.mode], [[WEB], 2, 1, 'enforce']);
  await until('the file is written', () => existsSync(fileOf(host)));
  assertAsSaved(host);
  assert.equal(statusOf(firewall), 'ok: 1 rule, mode enforce');
  writeFileSync(`${fileOf(host)}.4194305-1.tmp`, '');
  firewall.apply([], nothing);
  await firewall.save();
  assert.deepEqual([host.table.content, readdirSync(host.stateDir), statusOf(firewall)], [undefined, [], '']);
  assert.deepEqual([firewall.counters(), firewallMetrics(firewall)], [undefined, []]);
});

test('a start writes the saved table at once, and keeps it and the file until the restored policy is complete', async (context) => {
  const host = new Host(context);
  await (await host.start([WEB])).close();
  assert.ok(host.table.isClosed);
  host.table.content = undefined;
  const firewall = host.open();
  assert.deepEqual(rulesOf(firewall), [WEB]);
  let writes = 0;
  firewall.apply([MAIL], () => void writes++);
  host.clusterHosts = ['192.0.2.2'];
  firewall.review();
  firewall.followSets();
  await firewall.close();
  assert.deepEqual([rulesOf(firewall), savedRules(host), writes], [[MAIL], [WEB], 1]);
  assertAsSaved(host);
  await firewall.commit();
  assert.deepEqual(savedRules(host), [MAIL]);
  assertAsSaved(host);
});

test('with a damaged file, the table of the earlier process stays until the policy is restored', async (context) => {
  const host = new Host(context);
  await host.start([WEB]);
  writeFileSync(fileOf(host), '{');
  const firewall = host.open();
  firewall.repair();
  assert.ok(host.table.content);
  await firewall.commit();
  assert.deepEqual(
    [host.table.content, readdirSync(host.stateDir), firewall.mode],
    [undefined, [], 'enforce'],
  );
});

test('if the kernel or the programs refuse new rules, the former ones stay', async (context) => {
  const host = new Host(context);
  const firewall = await host.start([WEB]);
  assert.throws(() => firewall.apply([MAIL], () => assert.fail('too large')), /too large/);
  assertAsSaved(host);
  host.table.isBroken = true;
  assert.throws(() => firewall.apply([MAIL], () => assert.fail('not reached')), { code: 'FIREWALL_FAILED' });
  await firewall.save();
  assert.deepEqual([rulesOf(firewall), savedRules(host), firewall.tableProblem], [[WEB], [WEB], undefined]);
});

test('a mode reaches the table, the programs and the next start, also without rules', async (context) => {
  const host = new Host(context);
  await (await host.start()).setMode('audit');
  const firewall = await host.start([WEB, MAIL]);
  assert.deepEqual(
    [host.mode, statusOf(firewall)],
    ['audit', 'ok: 2 rules, mode audit: denied packets pass'],
  );
  assertAsSaved(host);
  await firewall.setMode('off');
  assert.deepEqual(
    [host.mode, host.table.content, readSaved(host.stateDir)?.mode],
    ['off', undefined, 'off'],
  );
});

test('a mode that cannot be written is in force, and is saved by a task or at the end of the agent', async (context) => {
  const host = new Host(context);
  const firewall = await host.start([WEB]);
  obstruct(host);
  await firewall.setMode('off');
  assert.deepEqual([host.mode, host.table.content], ['off', undefined]);
  assert.match(statusOf(firewall), /^warning: /);
  rmSync(fileOf(host), { recursive: true });
  await until('the file is written', () => firewall.fileProblem === undefined);
  assert.equal(readSaved(host.stateDir)?.mode, 'off');
  obstruct(host);
  await firewall.setMode('audit');
  rmSync(fileOf(host), { recursive: true });
  await firewall.close();
  assert.equal(readSaved(host.stateDir)?.mode, 'audit');
});

test('a file that another program has deleted or changed is written again', async (context) => {
  const host = new Host(context);
  const comparison = fileComparison(await host.start([WEB]));
  for (const change of [() => rmSync(fileOf(host)), () => writeFileSync(fileOf(host), '{}')]) {
    assert.deepEqual(comparison.differences(signal), []);
    change();
    assert.match(String(comparison.differences(signal)), /firewall\.json was (deleted|changed)$/);
    await comparison.repair?.();
    assert.deepEqual(savedRules(host), [WEB]);
  }
});

test('a file that cannot be written is a warning until a task has written it', async (context) => {
  const host = new Host(context);
  const firewall = await host.start([WEB]);
  for (const rules of [[MAIL], []]) {
    obstruct(host);
    firewall.apply(rules, nothing);
    await firewall.save();
    assert.match(statusOf(firewall), /^warning: .*the next boot would load former rules/);
    rmSync(fileOf(host), { recursive: true });
    await until('the file is written', () => firewall.fileProblem === undefined);
    assert.deepEqual(savedRules(host) ?? [], rules);
  }
  obstruct(host);
  firewall.apply([WEB], nothing);
  await until('the task fails', () => host.supervisor.failing.length > 0);
  await firewall.close();
  assert.deepEqual(host.supervisor.failing, []);
});

test('the table and the file follow the other hosts and the own bridges, but only with rules and until the end', async (context) => {
  const host = new Host(context);
  const firewall = await host.start([WEB]);
  let changes = 0;
  firewall.onChanged.add(() => void changes++);
  const { ino } = statSync(fileOf(host));
  firewall.review();
  await firewall.save();
  assert.deepEqual([changes, statSync(fileOf(host)).ino], [0, ino]);
  [host.clusterHosts, host.exits] = [
    ['192.0.2.3', '192.0.2.2'],
    ['eth0', 'br-lan'],
  ];
  firewall.review();
  await firewall.save();
  const common = { name: 'one', storePorts: [], masqueradePorts: MASQUERADE_PORTS };
  assert.deepEqual(readSaved(host.stateDir), {
    ...{ ...common, mode: 'enforce', rules: [{ number: 1, rule: WEB }] },
    ...{ clusterHosts: ['192.0.2.2', '192.0.2.3'], ownBridges: ['br-lan'] },
    ownPorts: { cluster: [{ protocol: 6, first: 2482, last: 2482 }], world: [] },
  });
  assertAsSaved(host);
  await firewall.close();
  host.clusterHosts = ['192.0.2.4'];
  firewall.review();
  assert.equal(changes, 1);
  await (await host.start()).setMode('off');
  assert.deepEqual(readSaved(host.stateDir), {
    ...{ ...common, mode: 'off', rules: [], clusterHosts: [], ownBridges: [] },
    ownPorts: { cluster: [], world: [] },
  });
});

test('the table follows a change of a set', async (context) => {
  const host = new Host(context);
  const firewall = await host.start([ruleOf('@office:80')]);
  const addressSets = () => host.table.content?.sets.filter(({ name }) => name.startsWith('set-office-'));
  assert.deepEqual(addressSets(), []);
  host.sets.set('office', entriesOf('192.0.2.0/24'));
  firewall.followSets();
  assert.equal(addressSets()?.length, 2);
  await firewall.close();
});

test('a table that is gone is written again, and one that cannot be written is a failure until its repair', async (context) => {
  const host = new Host(context);
  const firewall = await host.start([WEB]);
  const changed = (host.table.content = { sets: [], chains: [] });
  firewall.restoreIfGone();
  assert.equal(host.table.content, changed, 'that is left to the repair');
  host.table.content = undefined;
  firewall.restoreIfGone();
  assertAsSaved(host);
  host.table.isBroken = true;
  firewall.restoreIfGone();
  assert.equal(statusOf(firewall), 'failure: not in force: cannot read');
  assert.throws(() => firewall.repair(), /no module/);
  firewall.restoreIfGone();
  assert.equal(statusOf(firewall), 'failure: not in force: no module');
  assert.equal(host.open().tableProblem, 'no module');
  host.table.isBroken = false;
  await guardComparison(firewall).repair?.();
  assert.match(statusOf(firewall), /^ok/);
});

test('a host without rules has no failure if the kernel has no tables', async (context) => {
  const host = new Host(context);
  const firewall = await host.start();
  host.table.isBroken = true;
  firewall.restoreIfGone();
  assert.equal(statusOf(firewall), '');
});

test('a renamed host keeps the rules for its former name, with a warning as long as it has one', async (context) => {
  const host = new Host(context);
  const own = ruleOf('world:25', 'one');
  await host.start([WEB, own]);
  await host.start([WEB, own], 'two');
  const firewall = await host.start([WEB, own], 'two');
  assert.deepEqual(rulesOf(firewall), [WEB, own]);
  assert.match(statusOf(firewall), /^warning: .*set node-name: one$/);
  firewall.apply([WEB], nothing);
  await firewall.save();
  assert.match(statusOf(firewall), /^ok/);
  assert.deepEqual(rulesOf(await host.start([WEB, own], 'two')), [WEB]);
});

test('the status and the metrics show the guard, the problem of a set and the counters', async (context) => {
  const host = new Host(context);
  const firewall = await host.start([WEB]);
  assert.deepEqual(firewallStatus(firewall, 'no set'), {
    state: 'warning',
    message: '1 rule, mode enforce; no set',
  });
  assert.deepEqual(guardComparison(firewall).differences(signal), []);
  host.table.guard = { isSupported: false, lacksHolder: true };
  assert.match(statusOf(firewall), /^ok: .*before Linux 5\.12/);
  assert.match(
    String(await guardComparison(firewall).differences(signal)),
    /no process holds the host firewall/,
  );
  assert.deepEqual(
    firewallMetrics(firewall).map(({ values }) => values.map(({ value }) => value)),
    [[1], [1, 0, 0], [2, 1], [120, 60]],
  );
});

test('a file with a wrong field is refused, and one without own ports opens all of them', async (context) => {
  const host = new Host(context);
  await host.start([WEB]);
  const saved: object = JSON.parse(readFileSync(fileOf(host), 'utf8'));
  const readWith = (fields: object): ReturnType<typeof readSaved> => {
    writeFileSync(fileOf(host), JSON.stringify({ ...saved, ...fields }));
    return readSaved(host.stateDir);
  };
  for (const wrong of [
    { mode: 'open' },
    { storePorts: [2379, '2380'] },
    { clusterHosts: ['192.0.2.2', 'host2'] },
    { ownBridges: ['br-lan', 'eth0'] },
    { rules: [{ number: 1, rule: { ...WEB, unknown: true } }] },
  ])
    assert.throws(() => readWith(wrong), { code: 'FIREWALL_UNREADABLE' }, JSON.stringify(wrong));
  assert.deepEqual(readWith({ ownPorts: undefined })?.ownPorts, ALL_OWN_PORTS);
});

test('the saved rules are imported only into a store that has never had a policy', async () => {
  const importsOf = async (revision: number, ...rules: Rule[]): Promise<unknown[]> => {
    const texts: unknown[] = [];
    await rescueHostRules(
      {
        revision,
        import: async ([file]) => (texts.push(JSON.parse(file!.text)), { revision, imported: [] }),
      },
      rules.map((rule) => ({ number: 1, rule })),
      silentLog,
    );
    return texts;
  };
  assert.deepEqual(await importsOf(FIRST_REVISION, WEB), [[WEB]]);
  assert.deepEqual([await importsOf(FIRST_REVISION), await importsOf(FIRST_REVISION + 1, WEB)], [[], []]);
});

test('a change of the rules or the mode ends when the table knows all UDP clients, and the status warns until then', async (context) => {
  const host = new Host(context);
  const firewall = await host.start([WEB]);
  for (const change of [() => firewall.settle(), () => firewall.setMode('audit')]) {
    host.table.recallSteps = 100_000;
    const done = change();
    assert.match(statusOf(firewall), /^warning: .*still recording the present UDP clients/);
    await done;
    assert.equal(host.table.recallSteps, 0);
    assert.match(statusOf(firewall), /^ok: /);
  }
});

test('if the kernel keeps refusing the UDP clients, the change still ends, and the warning stays', async (context) => {
  const host = new Host(context);
  const firewall = await host.start();
  Object.assign(host.table, { recallSteps: 1, refusesClients: true });
  firewall.apply([WEB], nothing);
  await firewall.settle();
  assert.deepEqual(savedRules(host), [WEB]);
  assert.match(statusOf(firewall), /^warning: .*still recording the present UDP clients/);
});

test('other addresses, ports or kinds of client give another stamp, so that open connections are decided again', async (context) => {
  const stampOf = async (list: string, ...clusterHosts: string[]): Promise<string> =>
    String((await Object.assign(new Host(context), { clusterHosts }).start([ruleOf(list)])).stamp);
  const stamps = await Promise.all([
    stampOf('20.0.0.1:80', '192.0.2.8'),
    stampOf('20.0.0.1:80', '192.0.2.9'),
    stampOf('20.0.0.2:80', '192.0.2.8'),
    stampOf('20.0.0.1:80/udp', '192.0.2.8'),
  ]);
  assert.equal(new Set(stamps).size, stamps.length);
  assert.equal(await stampOf('20.0.0.1:80', '192.0.2.8'), stamps[0]);
});

test('a start takes over the table of the saved rules, and removes what a crash has left of their file', async (context) => {
  const host = new Host(context);
  const resume = context.mock.method(host.table, 'resume');
  const leftOver = `${fileOf(host)}.1-1.tmp`;
  writeFileSync(leftOver, '');
  await (await host.start([WEB])).close();
  assert.deepEqual([resume.mock.callCount(), existsSync(leftOver)], [0, false]);
  host.open();
  assert.deepEqual(resume.mock.calls[0]?.arguments, [host.table.content]);
});

test('work that a write of the table has postponed is completed in the background', async (context) => {
  const host = new Host(context);
  const firewall = await host.start([WEB]);
  context.mock.method(host.table, 'write', () => void (host.table.isBehind = true), { times: 1 });
  context.mock.method(host.table, 'catchUp', () => (host.table.isBehind = false));
  firewall.apply([MAIL], nothing);
  await until('the table has caught up', () => !host.table.isBehind);
  await firewall.close();
});
