import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Presets } from '../../policy/index.ts';
import { guestsStatus } from './guests-status.ts';
import { guestLabels, Guests, type ListedGuest } from './guests.ts';
import { containerOf, FakeRecords } from './host.test-support.ts';

const WEB = containerOf('web');

function guest(name: string, owner: string, labels: Record<string, string>): ListedGuest {
  return { id: `id-of-${name}`, name, owner: `id-of-${owner}`, labels };
}

const JOB = guest('job', 'web', { 'weir.egress': 'none' });

function setUp(records = new FakeRecords()) {
  const guests = new Guests(records);
  const changed: string[] = [];
  guests.onChange.add(async (owners) => void changed.push([...owners].join()));
  return { guests, records, changed };
}

test('the rules of guests restrict the container that has the endpoints, also through another guest', async () => {
  const { guests } = setUp();
  const inner = guest('inner', 'plain', { 'weir.ingress': 'db', 'weir.egress': 'none' });
  await guests.replace('docker', [JOB, inner, guest('plain', 'web', { role: 'x' })]);
  assert.deepEqual(guestLabels(guests.rulesOn(WEB)), ['weir:guest-ingress=db', 'weir:guest-egress=none']);
  assert.deepEqual(guests.rulesOn(containerOf('plain')), []);
});

test('guests that name each other restrict no other container', async () => {
  const { guests } = setUp();
  await guests.replace('docker', [guest('a', 'b', JOB.labels), guest('b', 'a', JOB.labels)]);
  assert.deepEqual([guests.all().length, guests.rulesOn(WEB)], [2, []]);
});

test("a guest's rule does not count if its owner has the same one, in a label or from its image", async () => {
  const { guests } = setUp();
  await guests.replace('docker', [JOB]);
  const owners = [
    { labels: { 'weir.egress': 'none' } },
    { imageRules: { egress: 'none' } },
    { labels: { 'weir.egress': 'db', 'weir.ingress': 'none' } },
  ];
  assert.deepEqual(
    owners.map((change) => guests.rulesOn({ ...WEB, ...change }).length),
    [0, 0, 1],
  );
});

test('the guests of each runtime survive a restart, and leave no record when they are gone', async () => {
  const { guests, records } = setUp();
  await guests.replace('docker', [JOB]);
  await guests.replace('podman', [guest('tool', 'db', JOB.labels)]);
  const next = setUp(records).guests;
  await next.load();
  assert.deepEqual(next.all(), guests.all());
  await next.replace('docker', []);
  assert.deepEqual([...records.kept.keys()], ['guests/podman']);
});

test('former and new owners are updated, and nothing happens for the same guests in another order', async () => {
  const { guests, changed } = setUp();
  const other = guest('tool', 'web', JOB.labels);
  await guests.replace('docker', [JOB, other]);
  await guests.replace('docker', [other, JOB]);
  await guests.replace('docker', [guest('tool', 'db', JOB.labels)]);
  assert.deepEqual(changed, ['id-of-web', 'id-of-web,id-of-db']);
});

test('a failed change of guests is repeated with all its owners', async () => {
  const { guests, records, changed } = setUp();
  await guests.replace('docker', [JOB]);
  const moved = [guest('job', 'db', JOB.labels)];
  records.failing = true;
  await assert.rejects(guests.replace('docker', moved), /disk full/);
  records.failing = false;
  await guests.replace('docker', moved);
  assert.deepEqual(changed.slice(1), ['id-of-web,id-of-db', 'id-of-web,id-of-db']);
  assert.deepEqual(records.kept.get('guests/docker'), guests.all());
});

test('the status names a container that a guest restricts, and says if a wrong label denies everything', async () => {
  const { guests } = setUp();
  const status = (): string | undefined => guestsStatus(guests, [WEB, WEB], new Presets())?.message;
  assert.equal(status(), undefined);
  await guests.replace('docker', [JOB]);
  assert.equal(status(), 'the label weir.egress of job also restricts web, whose network it uses');
  await guests.replace('docker', [JOB, guest('bad', 'web', { 'weir.egress': '@unknown' })]);
  assert.match(status() ?? '', /^the label weir.egress of bad denies all egress of web.* \(and 1 more\)$/);
});
