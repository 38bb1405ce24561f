/** What the table of connections deletes and counts when further connections push one out of the latest ones. */
import assert from 'node:assert/strict';
import { beforeEach, test } from 'node:test';
import { CtFlag, TraceLevel } from '../../bpf/index.ts';
import type { CtEntry, Share } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import { balance, serviceAddress } from './balanced.ts';
import { entering, leaving, packetFrom, packetTo, pass, runOn } from './case.ts';
import { alter, connectionOf, only } from './connection.ts';
import { sharedRig, tick } from './rig.ts';
import { onePort } from './translation.ts';

const [cast] = CASTS;
const { web, db, client, host, world } = cast;
const { syn, ack, reply } = connectionOf(cast);
/** Of weir_young in the shared rig. */
const YOUNG = 512;
const SOURCE_PORT = 34;
const NOTHING = { open: 0, brief: 0 };

const rig = sharedRig();
beforeEach(() => {
  rig.reset('direct');
  rig.configure({ traceLevel: TraceLevel.TRACE_NONE });
  onePort(rig);
});

/** Opens as many connections of `client` as weir_young holds. */
function pushOut(): void {
  const frame = packetFrom(client, host.ip).tcp().bytes();
  for (let port = 1; port <= YOUNG + 2; port++) {
    frame.writeUInt16BE(port, SOURCE_PORT);
    runOn(rig, leaving(client), frame);
  }
}

const ofWeb = (): CtEntry[] =>
  [...rig.maps.ct.entries()]
    .map(([, entry]) => entry)
    .filter(({ sourceEndpoint }) => sourceEndpoint === web.id);
const shareOfWeb = (): Share | undefined => rig.maps.share.get(2 * web.id);
const translations = (): number[] =>
  [rig.maps.nat, rig.maps.balance].map(({ map }) => [...map.keys()].length);

function connect(): void {
  pass(rig, leaving(web), syn);
  pass(rig, leaving(db), reply);
  pass(rig, leaving(web), ack);
}

/** web connects to a backend outside, so that its connection has a masquerade port and a stored choice. */
function connectTranslated(): void {
  balance(rig, cast, [{ address: world.ip, port: 80 }]);
  pass(rig, leaving(web), syn.ip({ destination: serviceAddress(cast) }));
  pass(
    rig,
    { program: 'from_uplink', device: 'uplink' },
    reply
      .ip({ source: world.ip, destination: cast.uplink.ip })
      .tcp({ destinationPort: only(rig)[1].natPort }),
  );
  assert.deepEqual(translations(), [1, 1]);
}

const reset = (ticks: number) => (): Partial<CtEntry> => ({
  flags: only(rig)[1].flags | CtFlag.CT_RESET,
  expires: tick() + ticks,
});

for (const [what, change, share] of [
  ['an open connection stays, and counts as open', () => ({}), { open: 1, brief: 0 }],
  ['an unanswered connection stays, and counts as brief', () => ({ answered: 0 }), { open: 0, brief: 1 }],
  [
    'an open connection stays shortly before it expires',
    () => ({ expires: tick() + 9 }),
    { open: 1, brief: 0 },
  ],
  ['a connection that was reset and then denied stays', reset(1000), { open: 1, brief: 0 }],
  ['a connection that was reset is deleted', reset(9), NOTHING],
  ['an expired connection is deleted', () => ({ expires: tick() - 2 }), NOTHING],
] as const)
  test(what, () => {
    connect();
    alter(rig, change());
    pushOut();
    assert.deepEqual([ofWeb().length, shareOfWeb()], [share.open + share.brief, share]);
  });

test('an older connection that closes stays as a brief one, and no longer counts when it has expired', () => {
  connect();
  const [key, entry] = only(rig);
  pushOut();
  rig.maps.ct.set(key, { ...entry, flags: entry.flags | CtFlag.CT_RESET, expires: tick() + 9 });
  rig.reclaim();
  assert.deepEqual([ofWeb().length, shareOfWeb()], [1, { open: 0, brief: 1 }]);
  rig.maps.ct.set(key, { ...entry, expires: tick() - 2 });
  rig.reclaim();
  assert.deepEqual([ofWeb().length, shareOfWeb()], [0, NOTHING]);
});

test('a connection that replaces another one counts once, in the total too', () => {
  connect();
  alter(rig, { initiatorClosed: 1, responderClosed: 1 });
  connect();
  pushOut();
  assert.deepEqual([shareOfWeb(), rig.maps.share.get(0)?.open], [{ open: 1, brief: 0 }, 1]);
});

test('a connection from elsewhere counts for its server, apart from those that it opens', () => {
  pass(rig, entering(web), packetTo(web, host.ip).tcp());
  pushOut();
  assert.deepEqual([shareOfWeb(), rig.maps.share.get(2 * web.id + 1)], [NOTHING, { open: 0, brief: 1 }]);
});

test('a deleted connection releases its masquerade port and its backend', () => {
  connectTranslated();
  alter(rig, { expires: tick() - 2 });
  pushOut();
  assert.deepEqual(translations(), [0, 0]);
});

test('a replaced connection releases its masquerade port and its backend', () => {
  connectTranslated();
  alter(rig, { initiatorClosed: 1, responderClosed: 1 });
  rig.configure({ natLow: 62_000, natHigh: 62_000 });
  pass(rig, leaving(web), syn.ip({ destination: world.ip }));
  assert.deepEqual([translations(), only(rig)[1].natPort], [[1, 0], 62_000]);
});

test('a connection that gets another masquerade port keeps its backend', () => {
  connectTranslated();
  const [[key, entry] = assert.fail('there is no mapping')] = [...rig.maps.nat.entries()];
  rig.maps.nat.set(key, { ...entry, address: db.ip });
  rig.configure({ natLow: 62_000, natHigh: 62_000 });
  pass(rig, leaving(web), ack.ip({ destination: serviceAddress(cast) }));
  assert.deepEqual([translations(), only(rig)[1].natPort], [[2, 1], 62_000]);
});

test('the programs assume the default size of the table until the agent has written it', (context) => {
  context.after(() => rig.maps.ctSize.set(0, rig.maps.ct.map.maxEntries));
  rig.maps.ctSize.set(0, 0);
  connect();
  assert.equal(ofWeb().length, 1);
});
