import assert from 'node:assert/strict';
import { test } from 'node:test';
import { addressBytes } from '../../../base/core/index.ts';
import * as fc from '../../../base/core/random.test-support.ts';
import { toFlowEvent } from './logged-event.ts';

const names = { partyAt: () => ({ endpoint: 0, identity: 2 }) };
const hex = (text: string): Buffer => Buffer.from(text.replaceAll(' ', ''), 'hex');
const SYN = hex('1092 1f90 00000000 00000000 5002 ffff 0000 0000');
const ipv4 = (start: string, rest: Buffer, options = ''): Buffer =>
  Buffer.concat([hex(`${start} c6336407 c0000201 ${options}`), rest]);
const ipv6 = (next: string, rest: Buffer): Buffer =>
  Buffer.concat([
    hex(`60000000 001c ${next} 40`),
    addressBytes('2001:db8::7'),
    addressBytes('fd00::1'),
    rest,
  ]);

function summaryOf(prefix: string, start: Buffer): string | undefined {
  const event = toFlowEvent({ prefix, ifindex: 2, start }, names, 5);
  if (event === undefined) return undefined;
  const { source, sourcePort, destination, destinationPort, protocol, tcpFlags, icmpType } = event;
  return `${source} ${sourcePort} ${destination} ${destinationPort} ${protocol} ${tcpFlags} ${icmpType}`;
}

test('a logged packet has its ports also behind IPv4 options and IPv6 extension headers', () => {
  const withOptions = ipv4('4600002c 00000000 40060000', SYN, '01010100');
  assert.equal(summaryOf('drop 0', withOptions), '198.51.100.7 4242 192.0.2.1 8080 6 2 0');
  const withExtension = ipv6('3c', Buffer.concat([hex('0600 0104 00000000'), SYN]));
  assert.equal(summaryOf('drop 0', withExtension), '2001:db8::7 4242 fd00::1 8080 6 2 0');
  assert.equal(summaryOf('drop 0', ipv6('3a', hex('8000 0000'))), '2001:db8::7 0 fd00::1 0 58 0 128');
});

test('a later fragment has no ports', () => {
  assert.equal(
    summaryOf('drop 0', ipv4('45000028 000000b9 40060000', SYN)),
    '198.51.100.7 0 192.0.2.1 0 6 0 0',
  );
});

test('the prefix of a logged packet gives verdict, reason and rule', () => {
  const start = ipv4('45000028 00000000 40060000', SYN);
  const outcomes = ['drop 0', 'drop 3', 'audit 0', 'of another program'].map((prefix) => {
    const event = toFlowEvent({ prefix, ifindex: 2, start }, names, 5);
    return event && [event.type, event.audit, event.reason, event.rule, event.destinationIdentity];
  });
  assert.deepEqual(outcomes, [[1, 0, 242, 0, 1], [1, 0, 243, 3, 1], [5, 1, 242, 0, 1], undefined]);
});

test('random bytes in place of a packet give an event or none, never an error', async () => {
  const packets = fc.tuple(fc.constantFrom(0x45, 0x4f, 0x60), fc.uint8Array({ maxLength: 160, size: 'max' }));
  await fc.assert(
    fc.property(packets, fc.constantFrom(0, 6, 43, 44, 58), ([first, rest], next) => {
      const start = Buffer.from([first, ...rest].map((byte, at) => (at === 6 ? next : byte)));
      assert.equal(summaryOf('drop 0', start) !== undefined, start.length >= (first === 0x60 ? 40 : 20));
    }),
  );
});
