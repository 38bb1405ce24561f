/** The bouncer against a local API that fails as CrowdSec's does. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import test, { type TestContext } from 'node:test';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { silentLog } from '../../../base/core/index.ts';
import { sized } from '../../../base/core/long.test-support.ts';
import { Entries, tooMany } from '../entries.ts';
import { Bouncer } from './bouncer.ts';

class Crowdsec {
  rows: { id: number; isStreamed: boolean }[] = [];
  isBroken = false;
  /** The bans that fit into the lists of the host. */
  room = Infinity;
  hasList = true;
  hasIdFilter = true;
  /** The number of rows that the list has returned. */
  listed = 0;

  /** A row that is stored late is never in the stream. */
  store(ids: number[], when: 'in time' | 'late' = 'in time'): void {
    this.rows.push(...ids.map((id) => ({ id, isStreamed: when === 'late' })));
  }

  answer({ pathname, searchParams }: URL): [number, unknown] {
    if (pathname.endsWith('/stream')) {
      const isStartup = searchParams.get('startup') === 'true';
      const rows = this.isBroken ? [] : this.rows.filter(({ isStreamed }) => isStartup || !isStreamed);
      for (const row of rows) row.isStreamed = true;
      return [200, { new: rows.map(decisionOf), deleted: [] }];
    }
    if (!this.hasList || this.isBroken) return [this.hasList ? 500 : 404, { message: 'error' }];
    const rows = this.rows.filter(({ id }) => !this.hasIdFilter || id > Number(searchParams.get('id_gt')));
    this.listed += rows.length;
    return [200, rows.length === 0 ? null : rows.map(decisionOf)];
  }
}

function decisionOf({ id }: { id: number }): object {
  return { id, type: 'ban', scope: 'Ip', value: `198.18.${id >> 8}.${id & 255}`, duration: '4h' };
}

const idsFrom = (first: number, length: number): number[] => Array.from({ length }, (_, at) => first + at);

/** `pollFor` polls each 2 s of a simulated clock, and returns the state and the number of bans. */
async function start(
  context: TestContext,
): Promise<{ crowdsec: Crowdsec; pollFor: (seconds: number) => Promise<string> }> {
  const crowdsec = new Crowdsec();
  const server = createServer((request, response) => {
    const [status, body] = crowdsec.answer(new URL(request.url ?? '', 'http://api'));
    response.writeHead(status).end(JSON.stringify(body));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const folder = temporaryFolder();
  context.after(() => server.close());
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const api = { url, keyFile: join(folder, 'key'), userAgent: 'test' };
  writeFileSync(api.keyFile, 'key');
  let [bans, now] = [Entries.NONE, 0];
  const bouncer = new Bouncer({
    api,
    store: {
      lists: () => new Map([['crowdsec', { entries: bans, scope: {} }]]),
      update: async (_, change) => {
        const next = await change({ entries: bans, scope: {} }, undefined as never);
        if (next.entries.size > crowdsec.room) throw tooMany('the block lists would have', 'addresses');
        bans = next.entries;
        return next;
      },
    },
    log: silentLog,
    clock: () => now,
  });
  const pollFor = async (seconds: number): Promise<string> => {
    for (const end = now + seconds; now < end; now += 2) await bouncer.poll(new AbortController().signal);
    return `${bouncer.status().state} ${bans.size}`;
  };
  return { crowdsec, pollFor };
}

for (const hasIdFilter of [true, false])
  test(`finds the bans that the stream skips, ${hasIdFilter ? 'by their IDs' : 'also in CrowdSec 1.4'}`, async (context) => {
    const { crowdsec, pollFor } = await start(context);
    crowdsec.hasIdFilter = hasIdFilter;
    assert.equal(await pollFor(4), 'ok 0');
    crowdsec.store(idsFrom(1, 50));
    assert.equal(await pollFor(2), 'ok 50');
    crowdsec.store(idsFrom(52, 50), 'late');
    assert.equal(await pollFor(2), 'ok 100', 'at the end of an import');
    crowdsec.store([51], 'late');
    assert.equal(await pollFor(12), 'ok 101', 'a single one, out of order');
  });

test('reads no ban again and again, and those of CrowdSec 1.4 the less often the more there are', async (context) => {
  const { crowdsec, pollFor } = await start(context);
  crowdsec.store(idsFrom(1, 8000), 'late');
  await pollFor(40);
  assert.equal(crowdsec.listed, 8000);
  crowdsec.hasIdFilter = false;
  await pollFor(40);
  assert.equal(crowdsec.listed, 16_000);
});

for (const hasList of sized([true], [true, false]))
  test(`keeps the bans and warns while the database fails, ${hasList ? 'with' : 'without'} a list beside the stream`, async (context) => {
    const { crowdsec, pollFor } = await start(context);
    crowdsec.hasList = hasList;
    crowdsec.store([1, 2, 3]);
    assert.equal(await pollFor(4), 'ok 3');
    crowdsec.isBroken = true;
    assert.equal(await pollFor(hasList ? 12 : 900), 'warning 3');
    crowdsec.isBroken = false;
    crowdsec.rows.pop();
    assert.equal(await pollFor(2), 'ok 2');
  });

test('lifts all bans for a new database, and follows its IDs', async (context) => {
  const { crowdsec, pollFor } = await start(context);
  crowdsec.store([500]);
  await pollFor(30);
  crowdsec.isBroken = true;
  await pollFor(12);
  [crowdsec.isBroken, crowdsec.rows] = [false, []];
  assert.equal(await pollFor(2), 'ok 0');
  crowdsec.store([1], 'late');
  assert.equal(await pollFor(12), 'ok 1');
});

test('lifts a ban although new ones do not fit', async (context) => {
  const { crowdsec, pollFor } = await start(context);
  crowdsec.room = 3;
  crowdsec.store([1, 2, 3]);
  assert.equal(await pollFor(2), 'ok 3');
  crowdsec.store([4, 5]);
  assert.equal(await pollFor(4), 'warning 3');
  crowdsec.rows.shift();
  assert.equal(await pollFor(2), 'warning 2');
  crowdsec.rows.shift();
  assert.equal(await pollFor(2), 'ok 3');
});
