import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { SlotKey } from '../../bpf/index.ts';
import type { RequestFilter } from '../../policy/index.ts';
import { HTTP, KAFKA, MemoryDatapath, ownerOf, TLS } from './requests.test-support.ts';
import { ENDS, GET, https } from './interception/slot-completer.test-support.ts';
import { deleteLeakedSlots, deleteOtherSlots, listSlotKeys, readSlots, writeSlots } from './slot-map.ts';
import { type Plan, slotKeyText, Slots } from './slots.ts';

const OPENING: RequestFilter = { kind: 'tls', layers: [[https('a.example')]] };
const ENDING: RequestFilter = {
  kind: 'tls',
  layers: [[{ rule: 1, match: 'a', inside: { http: GET, ...ENDS } }]],
};

function key(egress: number, ingress = 0, egressAudited = 0, ingressAudited = 0): SlotKey {
  return { egress, ingress, egressAudited, ingressAudited };
}

interface Situation {
  present?: [SlotKey, number][];
  released?: number[];
  slots?: Slots;
}

/** The filters are the sets 1, 2 and so on. */
function plan(keys: SlotKey[], filters: RequestFilter[], situation: Situation = {}): Plan {
  const { present = [], released = [], slots = new Slots() } = situation;
  const sets = new Map(filters.map((filter, at) => [at + 1, filter]));
  return slots.plan(present, { keys, sets, released: new Set(released) });
}

const numbers = (...args: Parameters<typeof plan>): number[] =>
  plan(...args).assigned.map(({ slot }) => slot.number);

test('a slot has the filter and the audit mode of each side that has a set', () => {
  const other = { ...HTTP, layers: [] };
  assert.deepEqual(
    plan([key(1, 2, 1, 0), key(1), key(0, 2, 0, 1)], [HTTP, other]).assigned.map(({ slot }) => slot),
    [
      {
        number: 1,
        kind: 'http',
        egress: { filter: HTTP, isAudited: true },
        ingress: { filter: other, isAudited: false },
      },
      { number: 2, kind: 'http', egress: { filter: HTTP, isAudited: false } },
      { number: 3, kind: 'http', ingress: { filter: other, isAudited: true } },
    ],
  );
});

test("the server's kind of rules goes before the client's, and server names last unless the client may send only TLS", () => {
  const twoLayers: RequestFilter = { kind: 'tls', layers: [[{ rule: 1, match: 'a' }], [https('a')]] };
  const cases: [client: RequestFilter, server: RequestFilter, kind: string][] = [
    [HTTP, KAFKA, 'kafka'],
    [KAFKA, HTTP, 'http'],
    [KAFKA, TLS, 'kafka'],
    [TLS, HTTP, 'http'],
    [TLS, TLS, 'tls'],
    [OPENING, HTTP, 'tls'],
    [twoLayers, HTTP, 'tls'],
    [{ kind: 'http', layers: [[]] }, HTTP, 'http'],
  ];
  for (const [client, server, kind] of cases)
    assert.equal(plan([key(1, 2)], [client, server]).assigned[0]?.slot.kind, kind);
});

test('only a client whose resolved names are intercepted prefers a slot that can end TLS itself', () => {
  const mixed = { ...OPENING, layers: [[...ENDING.layers.flat(), https('b.example')]] } as RequestFilter;
  const clients = [TLS, ENDING, OPENING, mixed, { ...TLS, secrets: ['key'] }];
  assert.deepEqual(
    clients.flatMap((client) => numbers([key(1)], [client])),
    [513, 513, 865, 865, 865],
  );
  assert.deepEqual(numbers([key(0, 1)], [OPENING]), [513]);
});

test('each range of TLS slots takes the keys for which the other has no room, and further keys get none', () => {
  for (const filter of [TLS, OPENING]) {
    const keys = Array.from({ length: 385 }, (_, at) => key(at + 1));
    const { assigned, exhausted } = plan(
      keys,
      keys.map(() => filter),
    );
    const given = assigned.map(({ slot }) => slot.number).toSorted((a, b) => a - b);
    assert.deepEqual(
      given,
      Array.from({ length: 384 }, (_, at) => 513 + at),
    );
    assert.deepEqual([...exhausted], ['tls']);
  }
});

test('a key keeps its number, also if only its audit mode changes, unless its kind changes', () => {
  const present: Situation['present'] = [[key(1, 2), 7]];
  const filters = [HTTP, HTTP, HTTP];
  assert.deepEqual(numbers([key(1, 2)], filters, { present }), [7]);
  assert.deepEqual(numbers([key(1, 2, 1), key(1, 2, 0, 1)], filters, { present }), [7, 1]);
  assert.deepEqual(numbers([key(1, 2, 1), key(1, 2)], filters, { present }), [1, 7]);
  assert.deepEqual(numbers([key(1, 3), key(3, 2)], filters, { present }), [1, 2]);
  assert.deepEqual(numbers([key(1, 2)], [HTTP, KAFKA], { present }), [897]);
});

test('a new key gets the next number in turn, and that of a removed key only if no other is free', () => {
  const slots = new Slots();
  assert.deepEqual(
    [1, 2].flatMap((set) => numbers([key(set)], [HTTP, HTTP], { slots })),
    [1, 2],
  );
  assert.deepEqual(numbers([key(1)], [HTTP], { present: [[key(9), 1]] }), [2]);
  const present = Array.from({ length: 127 }, (_, at): [SlotKey, number] => [key(at + 2), 897 + at]);
  assert.deepEqual(numbers([key(1), key(2)], [KAFKA, KAFKA], { present }), [898, 897]);
});

test('a slot stays for open connections while one of its sets is released and the other still exists', () => {
  const present = [key(8), key(1, 8), key(8, 9), key(9), key(1)].map((each, at): [SlotKey, number] => [
    each,
    at + 1,
  ]);
  const released = { filter: { kind: 'http', layers: [] }, isAudited: false };
  assert.deepEqual(
    plan([], [HTTP], { present, released: [8] }).assigned.map(({ slot }) => slot),
    [
      { number: 1, kind: 'http', egress: released },
      { number: 2, kind: 'http', egress: { filter: HTTP, isAudited: false }, ingress: released },
    ],
  );
});

test('a new key takes the number of a released slot if no other is free', () => {
  const present = Array.from({ length: 127 }, (_, at): [SlotKey, number] => [key(at + 2), 897 + at]);
  const { assigned } = plan([key(1)], [KAFKA], { present, released: [2] });
  assert.deepEqual(
    assigned.map((each) => [each.key, each.slot.number]),
    [[key(1), 897]],
  );
});

test('each set gets a slot for each audit mode of its containers, also of those that had it earlier', () => {
  const datapath = new MemoryDatapath();
  for (const set of [1, 2, 3, 4]) datapath.sets.set(set, HTTP);
  const owners = [
    ownerOf(1),
    ownerOf(1, { audit: true }),
    ownerOf(2),
    ownerOf(9, { audit: true, former: ownerOf(3) }),
  ];
  datapath.containers.push({ addresses: [] }, ...owners.map((owner) => ({ addresses: [], owner })));
  const keys = (): string[] => listSlotKeys(datapath).map(slotKeyText);
  assert.deepEqual(keys(), ['1 0 0 0', '1 0 1 0', '2 0 0 0', '3 0 1 0', '4 0 0 0']);
  datapath.audit = true;
  assert.deepEqual(keys(), ['1 0 1 0', '2 0 1 0', '3 0 1 0', '4 0 1 0']);
});

test('a slot is deleted from the datapath if its key has got another number', () => {
  const datapath = new MemoryDatapath();
  datapath.object.maps.slot.setAll([
    [key(1), 1],
    [key(2), 9],
  ]);
  deleteOtherSlots(datapath, plan([key(1), key(2)], [HTTP, HTTP]).assigned);
  assert.deepEqual(readSlots(datapath), [[key(1), 1]]);
});

test('the slots of the sets in the request map are not leaked', () => {
  const datapath = new MemoryDatapath();
  const { request, slot } = datapath.object.maps;
  const any = { prefixLength: 0, generation: 0, subject: 0, peer: 0, direction: 0, protocol: 0, port: 0 };
  request.set(any, { far: 1, near: 2, group: 0 });
  slot.setAll([
    [key(1, 2), 1],
    [key(1, 3), 2],
  ]);
  deleteLeakedSlots(datapath);
  assert.deepEqual(readSlots(datapath), [[key(1, 2), 1]]);
});

test('slots that the datapath has are neither written nor deleted again', (context) => {
  const datapath = new MemoryDatapath();
  const { slot } = datapath.object.maps;
  slot.set(key(1), 1);
  const [written, deleted] = [context.mock.method(slot, 'setAll'), context.mock.method(slot, 'deleteAll')];
  const { assigned } = plan([key(1), key(2)], [HTTP, HTTP]);
  writeSlots(datapath, assigned, (number) => number);
  deleteOtherSlots(datapath, assigned);
  assert.deepEqual([written.mock.calls[0]?.arguments[0], deleted.mock.callCount()], [[[key(2), 2]], 0]);
});

test('the containers are not listed on a host without rules on requests', () => {
  const datapath = new MemoryDatapath();
  datapath.endpoints.list = () => assert.fail('the containers were listed');
  assert.deepEqual(listSlotKeys(datapath), []);
});
