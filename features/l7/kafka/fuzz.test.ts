import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sized } from '../../../base/core/long.test-support.ts';
import * as fc from '../../../base/core/random.test-support.ts';
import { requestFrame, responseTo, slotOf } from '../kafka.test-support.ts';
import { Malformed } from './decode.ts';
import type { Structure } from './decode.ts';
import type { Field } from './layout.ts';
import { API, messageSchema } from './messages.ts';
import { planRequest } from './plan.ts';
import { inspect } from './request.ts';
import { encodeResponse } from './response.ts';

const numRuns = sized(500, 500_000);
const SLOT = slotOf([{ role: 'produce', topic: 'a' }, { role: 'consume', topic: 'a' }, { topic: 'a' }]);

function structures(fields: Field[]): fc.Arbitrary<Structure> {
  return fc.record(
    Object.fromEntries(fields.map((field) => [field.name, values(field)])),
  ) as fc.Arbitrary<Structure>;
}

function values({ name, type, fields }: Field): fc.Arbitrary<unknown> {
  if (type === 'structures' || type === 'values')
    return fc.option(fc.array(structures(fields), { maxLength: 2 }));
  if (type === 'string') return name === 'topic' ? fc.constantFrom('a', 'a', 'b') : fc.option(fc.string());
  return /^i(8|16|32)$/.test(type) ? fc.integer({ min: -1, max: 3 }) : fc.constant(undefined);
}

const KNOWN = Array.from({ length: 100 * 20 }, (_, at) => [Math.floor(at / 20), at % 20] as const).filter(
  ([key, version]) => messageSchema(key, version)?.request !== undefined,
);

function requests(known = KNOWN): fc.Arbitrary<Buffer> {
  return fc.oneof(
    ...known.map(([key, version]) =>
      structures(messageSchema(key, version)!.request!.fields).map((body) =>
        requestFrame(key, version, body),
      ),
    ),
  );
}

/** Returns a frame with some bytes changed, and perhaps without its end. */
function damaged(frame: Buffer, [changes, cut]: [[number, number][], number | null], from = 4): Buffer {
  const copy = Buffer.from(frame);
  for (const [at, byte] of changes) copy[from + (at % (copy.length - from))] = byte;
  return copy.subarray(0, cut === null ? undefined : from + (cut % copy.length));
}

const bytes = fc.oneof(fc.nat(255), fc.constantFrom(0, 1, 0x7f, 0x80, 0xff));
const damage = fc.tuple(
  fc.array(fc.tuple(fc.nat(), bytes), { maxLength: 4 }),
  fc.oneof(fc.constant(null), fc.nat()),
);

test('a damaged Kafka request reaches the broker only with allowed topics, and each answer is well-formed', async () => {
  const check = (frame: Buffer): void => {
    const { forward, answer, outcome } = planRequest(SLOT, frame);
    if (forward !== undefined) {
      const { request, reason } = inspect(forward)!;
      assert.equal(reason, undefined);
      assert.deepEqual(
        request.topics.filter((topic) => topic !== 'a'),
        [],
      );
    }
    if (answer === undefined || outcome.request.apiKey === API.apiVersions) return;
    assert.deepEqual(encodeResponse(inspect(frame)!, responseTo(frame, answer)), answer);
  };
  await fc.assert(
    fc.property(requests(), damage, (frame, how) => check(damaged(frame, how))),
    { numRuns },
  );
});

test('a damaged response to Metadata or ApiVersions is refused, or relayed without denied topics', async () => {
  const rewritten = KNOWN.filter(([key]) => key === API.metadata || key === API.apiVersions);
  const body = { apis: [{ key: 0, min: 0, max: 99 }], topics: [{ topic: 'a' }, { topic: 'secret' }] };
  const property = fc.property(requests(rewritten), damage, (request, how) => {
    const response = damaged(encodeResponse(inspect(request)!, body), how, 8);
    let relayed: Buffer;
    try {
      relayed = planRequest(SLOT, request).expected!.rewrite!(response);
    } catch (error) {
      return assert.ok(error instanceof Malformed, error as Error);
    }
    if (request.readInt16BE(4) !== API.metadata) return;
    assert.ok(
      (responseTo(request, relayed)['topics'] as Structure[]).every(({ topic }) => topic !== 'secret'),
    );
  });
  await fc.assert(property, { numRuns });
});
