/** Masquerading on the direct way when a port or an address is taken or lost, and routes that need none. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { after as afterAll, before, test } from 'node:test';
import { ConfigFlag } from '../../bpf/index.ts';
import type { NatEntry } from '../../bpf/index.ts';
import { CASTS, NAT, router } from '../support/cast.ts';
import { NO_MAC } from '../support/packet.ts';
import type { Packet } from '../support/packet.ts';
import { caseOf, inOrder, leaving, packetFrom, packetTo, runCases } from './case.ts';
import type { Case, Step } from './case.ts';
import { alter, entryHas } from './connection.ts';
import { publish } from './published.ts';
import { sharedRig } from './rig.ts';
import { mapping, masqueraded, onePort, OUTSIDE_PORT } from './translation.ts';

const UDP = 17;
/** Sockets of the host have these masquerade ports. */
const [HELD_UDP, HELD_TCP] = [NAT.high, NAT.high - 1];
/** A synthetic address, whose route leads to the connector for an upstream proxy. */
const SYNTHETIC = '198.18.0.5';
const TEMPORARY = [
  ['route', `${SYNTHETIC} via 169.254.119.1 dev bridge onlink`],
  ...CASTS.map(({ bridge }) => ['neighbour', `${bridge.neighbour} lladdr ${router.mac} dev bridge`]),
];

const rig = sharedRig();
const [datagrams, listener] = [createSocket('udp6'), createServer()];
const ip = (verb: string): void => {
  execFileSync('ip', ['-batch', '-'], {
    input: TEMPORARY.map(([kind, words]) => `${kind} ${verb} ${words}\n`).join(''),
  });
};
before(async () => {
  ip('replace');
  await Promise.all([
    once(datagrams.bind(HELD_UDP), 'listening'),
    once(listener.listen(HELD_TCP), 'listening'),
  ]);
});
afterAll(() => {
  ip('delete');
  datagrams.close();
  listener.close();
});

const after = (...steps: Step[]) => ({ given: inOrder(onePort, ...steps) });
const ports =
  (natLow: number, natHigh = natLow) =>
  (): void =>
    rig.configure({ natLow, natHigh });
const mappings =
  (...expected: string[]) =>
  (): void =>
    assert.deepEqual(
      [...rig.maps.nat.entries()]
        .map(([{ localPort }, { address, port }]) => `${localPort} ${address} ${port}`)
        .toSorted(),
      expected,
    );

/** Returns a function that gives the only mapping to another connection. */
const takenBy = (change: Partial<NatEntry>) => (): void => {
  const [key, entry] = mapping(rig);
  rig.maps.nat.set(key, { ...entry, ...change });
};

for (const cast of CASTS) {
  const { family, web, db, bridge, uplink, world, icmp } = cast;
  const is4 = family === 'IPv4';
  const datagram = packetFrom(web, world.ip).udp({ destinationPort: 9 });
  const syn = datagram.tcp();
  const gets = (name: string, sourcePort: number, more: Partial<Case>, packet = datagram): Case =>
    caseOf(name, [leaving(web), packet], masqueraded(packet).udp({ sourcePort }), more);
  const refused = (name: string, packet: Packet, ...steps: Step[]): Case =>
    caseOf(name, [leaving(web), packet], 'DROP_NO_MASQUERADE_PORT', {
      ...after(...steps),
      becomes: packet.ip({ ttl: 63 }),
      check: mappings(),
    });
  const publishFor = (address: string, port: number) => (): void =>
    rig.maps.service.set(
      { address: cast.unspecified, port, protocol: UDP },
      { address, port: 9, flags: 0, id: 1, slots: 0, affinity: 0 },
    );
  const sent: Step = [leaving(web), datagram];
  const [first, second] = [OUTSIDE_PORT, OUTSIDE_PORT + 1];
  const addresses = (device: string, address: string) => (): void =>
    rig.maps.uplink.set(rig.ifindex(device), {
      ip4: '0.0.0.0',
      ip6: '::',
      [address.includes(':') ? 'ip6' : 'ip4']: address,
    });
  const toMachine = syn.ip({ destination: bridge.neighbour });
  const machines = (): void => {
    addresses('bridge', '::')();
    rig.maps.source.set(
      { prefixLength: 160, ifindex: rig.ifindex('bridge'), destination: bridge.neighbour },
      bridge.ip,
    );
  };
  const error = datagram.icmp({ type: icmp.unreachable });
  const answer = (role: { ip: string }, destinationPort: number): Packet =>
    packetTo(web, world.ip).ip({ destination: role.ip }).udp({ sourcePort: 9, destinationPort, checksum: 0 });

  test(`${family}: a container that uses the port of a socket of the host gets another one (direct way)`, () => {
    rig.reset('direct');
    // A search that finds the same port again drops the packet.
    const results = Array.from({ length: 8 }, () =>
      rig.send('from_container', web.name, datagram.udp({ sourcePort: HELD_UDP }).bytes()),
    );
    const [{ localPort }] = mapping(rig);
    assert.notEqual(localPort, HELD_UDP);
    assert.deepEqual(results.at(-1)!.bytes, masqueraded(datagram).udp({ sourcePort: localPort }).bytes());
  });

  runCases(
    [
      refused('a datagram does not get the port of a socket of the host', datagram, ports(HELD_UDP)),
      refused('a connection does not get the port of a listener of the host', syn, ports(HELD_TCP)),
      refused(
        'a datagram does not get a port that is published for another container',
        datagram,
        publishFor(db.ip, first),
      ),
      gets('a datagram gets a port that the host uses only for TCP', HELD_TCP, after(ports(HELD_TCP))),
      gets(
        'a datagram gets the container’s own published port, which a socket of the host holds',
        HELD_UDP,
        after(ports(HELD_UDP), publishFor(web.ip, HELD_UDP)),
      ),
      gets(
        'a flow keeps its port when that is published for another container',
        first,
        after(sent, publishFor(db.ip, first)),
      ),
      gets(
        'a flow keeps its port when a socket of the host gets it',
        HELD_UDP,
        after(sent, () => alter(rig, { natPort: HELD_UDP })),
      ),
      caseOf(
        'an echo request gets an id that is the port of a socket of the host',
        [leaving(web), datagram.icmp()],
        masqueraded(datagram.icmp({ id: HELD_UDP })),
        after(ports(HELD_UDP)),
      ),
      gets(
        'a flow whose port another container has got takes a new one, and leaves that mapping alone',
        second,
        {
          ...after(sent, takenBy({ address: db.ip }), ports(first, second)),
          check: inOrder(
            mappings(`${first} ${db.ip} 40000`, `${second} ${web.ip} 40000`),
            entryHas({ natPort: second }),
          ),
        },
      ),
      gets(
        'a flow whose port another flow of its container has got takes a new one, and leaves that mapping alone',
        second,
        {
          ...after(sent, takenBy({ port: 40001 }), ports(first, second)),
          check: mappings(`${first} ${web.ip} 40001`, `${second} ${web.ip} 40000`),
        },
      ),
      gets(
        'a source port in the masquerade range is replaced if another container has it',
        second,
        after([leaving(db), packetFrom(db, world.ip).udp({ destinationPort: 9 })], ports(first, second)),
        datagram.udp({ sourcePort: first }),
      ),
      caseOf(
        'a flow gets the new address of the uplink when the host has lost the former one',
        [leaving(web), datagram],
        datagram.ip({ source: bridge.ip, ttl: 63 }).udp({ sourcePort: first }),
        {
          ...after(sent, addresses(uplink.name, bridge.ip), () =>
            rig.maps.ipcache.delete({ prefixLength: 128, address: uplink.ip }),
          ),
          check: inOrder(mappings(`${first} ${web.ip} 40000`), entryHas({ natAddress: bridge.ip })),
        },
      ),
      caseOf(
        'an error that leaves by another device does not move its flow',
        [leaving(web), error.quoting(answer(web, 40000))],
        masqueraded(error).quoting(answer(uplink, first)),
        {
          ...after(
            sent,
            () => alter(rig, { natDevice: 9999 }),
            () =>
              rig.maps.source.set(
                { prefixLength: 160, ifindex: rig.ifindex(uplink.name), destination: world.ip },
                bridge.ip,
              ),
          ),
          check: entryHas({ natDevice: 9999, natAddress: uplink.ip }),
        },
      ),
      caseOf(
        'drops a datagram from a published port if the uplink has no address of its family',
        [leaving(web), datagram.udp({ sourcePort: 53 })],
        'DROP_NAT_NO_MAPPING',
        {
          ...after(() => publish(rig, web), addresses(uplink.name, CASTS[is4 ? 1 : 0].uplink.ip)),
          becomes: datagram.udp({ sourcePort: 53 }).ip({ ttl: 63 }),
        },
      ),
      caseOf(
        'a connection to a known neighbour gets the address of its device',
        [leaving(web), toMachine],
        toMachine.ip({ source: bridge.ip, ttl: 63 }).tcp({ sourcePort: first }),
        after(addresses('bridge', bridge.ip)),
      ),
      caseOf(
        'a connection to a virtual machine behind a bridge passes the host’s firewall',
        [leaving(web), toMachine],
        'stack',
        after(machines),
      ),
      caseOf(
        'a masqueraded connection whose route now leads to a bridge stays on the direct way',
        [leaving(web), toMachine],
        toMachine.ip({ source: bridge.ip, ttl: 63 }).tcp({ sourcePort: first }),
        after(addresses('bridge', bridge.ip), [leaving(web), toMachine], machines),
      ),
    ],
    family,
    'direct',
  );
}

const { web, uplink, world } = CASTS[0];
const large = packetFrom(web, world.ip).udp({ destinationPort: 9 }).payload(Buffer.alloc(1700));
const byStack = large.ethernet({ destination: NO_MAC }).ip({ source: uplink.ip });
runCases([
  caseOf(
    'a connection to a synthetic address passes the stack, although its device is no named uplink',
    [leaving(web), packetFrom(web, SYNTHETIC).tcp()],
    'stack',
    after(() => rig.setFlags(ConfigFlag.CONFIG_NAMED_UPLINKS)),
  ),
  caseOf(
    'the last fragment of a datagram follows a large first one through the stack',
    [leaving(web), large.fragment(1600, 108)],
    byStack.fragment(1600, 108),
    { ...after([leaving(web), large.fragment(0, 1600)]), way: 'direct' },
  ),
]);
