/** The guards of Docker's DNS server in a container while no agent has sockets there. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { testRun } from '../../base/kernel/index.ts';
import { ConfigFlag, loadResolver } from '../../bpf/index.ts';
import { Packet } from '../support/packet.ts';
import { query } from './dns-message.ts';
import { sharedRig } from './rig.ts';

const SHOT = 2;
const rig = sharedRig();
const resolver = loadResolver(rig.maps);
after(() => resolver.close());

const toServer = new Packet().ip({ source: '127.0.0.1', destination: '127.0.0.11' });
const datagram = toServer.udp().payload(query('api.test'));
const syn = toServer.tcp({ destinationPort: 53 });

/** Each packet with the guards that drop it. */
const PACKETS: [name: string, frame: Packet | Buffer, guards: string[]][] = [
  ['a query', datagram, ['all']],
  ['a query behind IP options', datagram.ip({ options: Buffer.alloc(4, 1) }), ['all']],
  ['a SYN', syn, ['tcp', 'all']],
  ['a segment of a connection that is not the agent’s', syn.tcp({ flags: 'A' }), ['tcp', 'all']],
  ['a SYN in fragments', syn.payload(Buffer.alloc(44)).fragment(0, 32), ['all']],
  ['a truncated SYN', syn.bytes().subarray(0, 44), ['all']],
  ['a datagram without ports', datagram.bytes().subarray(0, 36), ['all']],
  ['a ping', toServer.icmp(), ['all']],
  ['a query to another address', datagram.ip({ destination: '127.0.0.12' }), []],
  ['a frame of another protocol', datagram.ethernet({ type: 0x88b5 }), []],
];

function isDropped(guard: string, frame: Packet | Buffer): boolean {
  return (
    testRun(resolver.program(`guard_${guard}`), { data: frame instanceof Packet ? frame.bytes() : frame })
      .retval === SHOT
  );
}

for (const [name, frame, guards] of PACKETS)
  test(`${name} is dropped by ${guards.map((guard) => `guard_${guard}`).join(' and ') || 'no guard'}`, () => {
    assert.deepEqual(
      ['none', 'tcp', 'all'].filter((guard) => isDropped(guard, frame)),
      guards,
    );
  });

test('only a whole query that a guard drops waits for the next agent', () => {
  const waitingAfter = (guard: string, packet: Packet): number => {
    rig.reset();
    isDropped(guard, packet);
    return [...rig.maps.unanswered.keys()].length;
  };
  const others = [syn.payload(query('api.test')), datagram.fragment(0, 24)].map((packet) =>
    waitingAfter('all', packet),
  );
  assert.deepEqual([waitingAfter('all', datagram), waitingAfter('tcp', datagram), ...others], [1, 0, 0, 0]);
});

test('blocked domains make guard_none hold connections back, and guard_lists all queries', () => {
  const dropped = (): boolean[] =>
    ['none', 'lists'].flatMap((guard) => [datagram, syn].map((packet) => isDropped(guard, packet)));
  rig.reset();
  assert.deepEqual(dropped(), [false, false, false, false]);
  rig.setFlags(ConfigFlag.CONFIG_DNS_FILTER);
  assert.deepEqual(dropped(), [false, true, true, true]);
  rig.reset();
});
