/** What a `Protector` asks of its agent and of the other hosts. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DB_OUT, enforcedSite, Site } from './site.test-support.ts';

const NO_REPORT = { entries: [], members: [], format: 2 };

async function callsOf(site: Site, work: () => Promise<unknown>): Promise<string[]> {
  site.calls.length = 0;
  await work();
  return [...site.calls];
}

test('a change gives the full timeout only to a host whose release is unknown, and a review gives it to none', async () => {
  const site = new Site([]);
  const change = () => callsOf(site, () => site.protect('off'));
  site.hosts.set('two', () => Promise.reject(new Error('down')));
  assert.deepEqual(await callsOf(site, () => site.protector.review()), ['ask two briefly']);
  site.hosts.set('two', async () => NO_REPORT);
  assert.deepEqual(
    [await change(), await change()],
    [['ask two with the full timeout'], ['ask two briefly']],
  );
  site.hosts.set('two', async () => ({ entries: [], members: [] }));
  await change();
  assert.deepEqual(await change(), ['ask two with the full timeout']);
});

test('connections are collected only when learning ends, and new rules are prepared', async () => {
  const site = await enforcedSite();
  await site.protect('learn', { names: ['shop'], seconds: 60 });
  site.hosts.set('two', async () => NO_REPORT);
  const expire = () => callsOf(site, () => site.protector.expire());
  assert.deepEqual(await expire(), ['ask two briefly']);
  site.now += 60_000;
  assert.deepEqual(await callsOf(site, () => site.protector.withdrawal.withdraw(site.now)), [
    'collect',
    'prepare',
  ]);
  assert.deepEqual(await expire(), ['collect', 'ask two briefly', 'prepare']);
});

test('no change is made while another one waits for its confirmation', async (context) => {
  const site = new Site(['shop/web']);
  context.mock.method(site.policy.pending, 'requireNone', () => Promise.reject(new Error('not confirmed')));
  await assert.rejects(site.protect('learn'), /not confirmed/);
});

test('a revision has one view, and only a review of the outside lists each scanned port', async () => {
  const site = await enforcedSite();
  assert.equal(site.protector.view(), site.protector.view());
  site.connect('20.0.0.1 shop/web 22', '20.0.0.1 shop/web 23');
  assert.deepEqual([(await site.entries()).size, (await site.entries(true)).size], [1, 2]);
});

test('a host with an earlier release prevents a decision and a revert', async () => {
  const site = new Site(['shop/db']);
  await site.protect('enforce');
  const { rules } = site.policy;
  site.connect(DB_OUT);
  site.hosts.set('old', async () => ({ entries: [], members: [] }));
  await assert.rejects(site.decide('deny', `denied ${DB_OUT}/tcp`), /old cannot enforce/);
  await site.protect('off');
  await assert.rejects(
    site.policy.replace(() => [...rules], { force: true }),
    /old cannot enforce/,
  );
});

test('a host of 0.5.0 prevents a rule with an entity that it does not know', async () => {
  const site = new Site([]);
  site.hosts.set('old', async () => ({ entries: [], members: [] }));
  const importWith = (entity: string): Promise<unknown> =>
    site.policy.import(
      [{ name: 'f', text: `[{endpointSelector: {}, egress: [{toEntities: [${entity}]}]}]` }],
      { replaceAll: false },
    );
  await assert.rejects(importWith('internet'), /old cannot enforce/);
  await assert.doesNotReject(importWith('world'));
});
