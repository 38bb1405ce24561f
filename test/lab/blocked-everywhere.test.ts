/** `weir block --all-hosts` on two hosts. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { isLong } from '../support/long.ts';
import { callApi, statusOf } from './api.ts';
import { scene, sharedCluster } from './scene.ts';

const DOMAINS = isLong ? 1_000_000 : 10_000;
const { test } = scene('cluster', async () => {});

test('import, add and delete reach the other host only with --all-hosts', async (host) => {
  const files = ['domains', 'addresses'].map((name) => join(host.machine.folder, name));
  writeFileSync(files[0]!, Array.from({ length: DOMAINS }, (_, at) => `0.0.0.0 ads${at}.example\n`).join(''));
  writeFileSync(files[1]!, '203.0.113.7', 'utf16le');
  const entriesAfter = async (...words: string[]): Promise<number | undefined> => {
    await host.weir('block', ...words, '--list', 'shared');
    const lists = await callApi<api.BlockList[]>(sharedCluster().hosts[1]!, '/v1/block/lists');
    return lists.find(({ name }) => name === 'shared')?.entries;
  };
  assert.equal(await entriesAfter('add', 'here.example'), undefined);
  assert.equal(await entriesAfter('add', 'a.example', 'b.example', '--all-hosts'), 2);
  assert.equal(await entriesAfter('delete', 'a.example', '--all-hosts'), 1);
  assert.equal(await entriesAfter('import', ...files, '--all-hosts'), DOMAINS + 1);
  assert.equal(await entriesAfter('delete', '--all', '--all-hosts'), undefined);
});

test.long('a host whose agent was stopped catches up, and the status warns until then', async (host) => {
  const other = sharedCluster().hosts[1]!;
  const state = async (): Promise<string | undefined> => (await statusOf(host)).components['block']?.state;
  await other.killAgent();
  const { code } = await host.attemptWeir('block', 'add', '203.0.113.8', '--list', 'late', '--all-hosts');
  const meanwhile = await state();
  await sharedCluster().startAgent(1);
  assert.deepEqual([code, meanwhile], [1, 'warning']);
  await eventually(async () => assert.equal(await state(), 'ok'));
  assert.ok((await callApi<api.BlockCheck>(other, '/v1/block/check?address=203.0.113.8')).blocked);
  await host.weir('block', 'delete', '--all', '--list', 'late', '--all-hosts');
});
