/** TCP connections open and close in the same way on the fast path and on the slow path. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { CASTS } from '../support/cast.ts';
import { isLong } from '../support/long.ts';
import { leaving, packetFrom, pass } from './case.ts';
import { alter, lives, only } from './connection.ts';
import { sharedRig, tick } from './rig.ts';
import { SEED } from './seed.ts';

const FLAGS = ['S', 'SA', 'A', 'PA', 'FA', 'RA', 'R', 'SFA', 'SRA', 'FRA'];
const SEGMENT = fc.record({ isReply: fc.boolean(), flags: fc.constantFrom(...FLAGS) });

const rig = sharedRig();

for (const { family, web, db } of CASTS) {
  const request = packetFrom(web, db.ip).tcp();
  const reply = packetFrom(db, web.ip).tcp({ sourcePort: 80, destinationPort: 40000 });

  /** Returns the effects of each segment after a SYN. Discards the case if a coarse clock has advanced meanwhile. */
  function effectsOf(segments: { isReply: boolean; flags: string }[], isSlow: boolean): unknown[] {
    for (const [key] of [...rig.maps.ct.entries()]) rig.maps.ct.delete(key);
    const stamps = new Set<number>();
    const start = tick();
    const effects = [{ isReply: false, flags: 'S' }, ...segments].map(({ isReply, flags }) => {
      if (isSlow) rig.place(web); // changes the epoch
      const sent = rig.send(
        'from_container',
        (isReply ? db : web).name,
        (isReply ? reply : request).tcp({ flags }).bytes(),
      );
      const [, { stamp, expires, ...entry }] = only(rig);
      stamps.add(stamp);
      const events = sent.events.map((event) => ({ ...event, time: 0 }));
      return { ...sent, events, entry: { ...entry, epoch: 0, serial: 0, timeout: expires - start } };
    });
    fc.pre(stamps.size === 1 && tick() === start);
    return effects;
  }

  test(`both paths leave the same frames, entries and events, ${family}`, async () => {
    rig.reset();
    await fc.assert(
      fc.property(fc.array(SEGMENT, { minLength: 2, maxLength: 6 }), (segments) =>
        assert.deepEqual(effectsOf(segments, false), effectsOf(segments, true)),
      ),
      { seed: SEED, numRuns: isLong ? 100 : 40 },
    );
  });

  for (const path of ['fast', 'slow'])
    test(`a connection that two CPUs close at once gets the short timeout on the ${path} path, ${family}`, () => {
      rig.reset();
      pass(rig, leaving(web), request);
      pass(rig, leaving(db), reply.tcp({ flags: 'SA' }));
      pass(rig, leaving(web), request.tcp({ flags: 'FA' }));
      const [, { expires }] = only(rig);
      pass(rig, leaving(db), reply.tcp({ flags: 'FA' }));
      alter(rig, { expires }); // the first CPU writes last
      if (path === 'slow') rig.place(web);
      pass(rig, leaving(web), request.tcp({ flags: 'A' }));
      lives(rig, 10);
    });
}
