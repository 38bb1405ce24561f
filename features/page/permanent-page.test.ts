import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { PermanentPage } from './permanent-page.ts';

/** Returns a page that has a password, and fails if it starts a server. */
async function openPage(pageListen: object | undefined, isManagedPlugin: boolean): Promise<PermanentPage> {
  const page = new PermanentPage({
    config: { pageListen },
    logins: { hasPassword: true },
    isManagedPlugin,
  } as never);
  await page.update();
  return page;
}

test('without page-listen, a password starts no server, and the status has no line', async () => {
  const page = await openPage(undefined, false);
  assert.equal(page.status(), undefined);
  assert.match(await page.describe(), /^the page is off: set page-listen/);
});

test('the managed plugin starts no server for the page, and warns in the status', async () => {
  const page = await openPage({ port: 8480 }, true);
  assert.equal(page.status()?.state, 'warning');
  assert.match(await page.describe(), /the managed plugin does not support page-listen/);
});

test('a damaged file of logins is a warning that names the remedy', () => {
  const options = { config: { pageListen: { port: 8480 } }, logins: { isDamaged: true } };
  const page = new PermanentPage(sketchOf<ConstructorParameters<typeof PermanentPage>[0]>(options));
  assert.match(page.status()?.message ?? '', /is damaged \(run weir ui password\)$/);
});
