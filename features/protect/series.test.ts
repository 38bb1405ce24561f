import assert from 'node:assert/strict';
import { test } from 'node:test';
import { containerNamesIn } from '../../policy/index.ts';
import { enforcedSite, Site } from './site.test-support.ts';

const [FIRST, NEXT, SERIES] = ['blog-web-4f1c9a7', 'blog-web-b82d6e0', 'weir:series=blog-web--blog'];
const uses = (name: string): string[] => [`proxy ${name} 80`, `${name} db 5432`, `${name} api.example 443`];

test('the next container of a series has its rules, as a client and as a server', async () => {
  const site = new Site(['proxy', 'db']);
  site.run(FIRST, SERIES);
  await enforcedSite(uses(FIRST), site);
  site.run(NEXT, SERIES);
  site.run('blog-job-b82d6e0', 'weir:series=blog-job--blog');
  site.expect(uses(NEXT), [`${NEXT} ads.example 443`, 'blog-job-b82d6e0 db 5432']);
  assert.ok(!JSON.stringify(site.protector.get()).includes(FIRST));
  assert.ok(containerNamesIn(site.policy.rules).includes('weir:series'));
});

test('what a container has done before any rule needed its series counts for that series', async () => {
  const site = new Site(['proxy', 'db', FIRST]);
  site.expect(uses(FIRST));
  site.run(FIRST, SERIES);
  await site.protect('enforce');
  site.run(NEXT, SERIES);
  site.expect(uses(NEXT), [`${NEXT} ads.example 443`]);
});

test('one allow holds for each later run of a job without a name', async () => {
  const site = await enforcedSite();
  for (const name of ['busy_burnell', 'eager_turing']) site.run(name, 'weir:series=pg_dump--postgres');
  site.expect([], ['busy_burnell shop/db 5432']);
  await site.decide('allow', 'denied pg_dump--postgres shop/db 5432/tcp');
  site.expect(['eager_turing shop/db 5432']);
});
