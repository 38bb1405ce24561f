import assert from 'node:assert/strict';
import { test } from 'node:test';
import { enforcedSite, publish } from './site.test-support.ts';

test('a label that replaces learned entries names those that it lacks', async () => {
  const site = await enforcedSite();
  publish(site, 'shop/web');
  const adviceWith = async (...labels: string[]) => {
    site.run('shop/web', ...labels);
    return (await site.protector.annotate(site.listed))[0]!.advice;
  };
  assert.equal(await adviceWith(), undefined);
  assert.equal(await adviceWith('container:weir.egress=db:5432, api.example:443'), undefined);
  assert.deepEqual(await adviceWith('container:weir.egress=db:5432'), [
    'its label weir.egress replaces what weir has learned, and does not list api.example:443/tcp',
  ]);
});
