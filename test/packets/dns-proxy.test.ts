/** DNS over TCP: new connections of containers go to the agent, if it listens. */
import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { openAnyAddress } from '../../base/kernel/index.ts';
import { PEER_DNS } from '../../policy/index.ts';
import { CASTS } from '../support/cast.ts';
import { delivered, leaving, packetFrom, packetTo, runCases } from './case.ts';
import type { Case } from './case.ts';
import { enterOwnNamespace } from './own-namespace.ts';
import { isolation } from './policy-entries.ts';
import type { Rig } from './rig.ts';

enterOwnNamespace();

const INSIDE = '02:99:00:00:00:02';
const FRONT = 2;
const PORT = 40_000;
/** BPF_F_CURRENT_NETNS: this test listens in the namespace of its devices. */
const CURRENT = 0xffff_ffff;

for (const family of [4, 6] as const) {
  createSocket(family === 4 ? 'udp4' : 'udp6')
    .unref()
    .bind({ fd: openAnyAddress(family, 53, 'UDP') });
  const server = createServer().listen({ fd: openAnyAddress(family, 53) });
  await once(server.unref(), 'listening');
}

/** Connects the datapath to the listener, and writes a network with names. */
function listen(rig: Rig): void {
  rig.maps.proxy.set(0, { ifindex: rig.ifindex('bridge'), netns: CURRENT, mac: INSIDE });
  for (const [key] of [...rig.maps.direct.entries()]) rig.maps.direct.delete(key);
  rig.maps.name.set({ group: FRONT, name: '' }, { ip4: '0.0.0.0', ip6: '::' });
}

for (const { family, web, db, world } of CASTS) {
  const opening = packetFrom(web, world.ip).tcp({ sourcePort: PORT, destinationPort: 53, flags: 'S' });
  const toDb = packetFrom(web, db.ip).tcp({ sourcePort: PORT, destinationPort: 53, flags: 'S' });
  const redirected = (name: string, packet = opening, more: Partial<Case> = {}): Case => ({
    ...{ name, where: leaving(web), given: listen, packet, verdict: 'redirect', events: [] },
    ...{ becomes: packet.ethernet({ source: web.mac, destination: INSIDE }), ...more },
  });
  const direct = (name: string, change: (rig: Rig) => void, packet = toDb): Case => ({
    ...{ name, where: leaving(web), packet, verdict: 'redirect', becomes: delivered(packet, db) },
    given: (rig) => {
      listen(rig);
      change(rig);
    },
  });
  const toWeb = packetTo(web, world.ip).tcp({ sourcePort: 53, destinationPort: PORT, flags: 'SA' });

  const query = packetFrom(web, world.ip).udp({ sourcePort: PORT, destinationPort: 53 });
  /** Rules for `web` contain DNS names. */
  const ruled = (rig: Rig, netns = CURRENT): void => {
    listen(rig);
    rig.policy([...isolation(), { subject: web.identity, peer: PEER_DNS, direction: 'egress' }]);
    rig.maps.proxy.set(0, { ifindex: rig.ifindex('bridge'), netns, mac: INSIDE });
  };

  runCases(
    [
      redirected('queries of a container with DNS rules go to the agent, which gets the server', query, {
        given: ruled,
        check: (rig) => {
          const key = { address: web.ip, port: PORT, protocol: 17 };
          assert.equal(rig.maps.query.get(key), world.ip);
        },
      }),
      redirected('connections to port 53 of a container with DNS rules go to the agent', opening, {
        given: (rig) => {
          ruled(rig);
          rig.maps.direct.set({ address: web.ip, port: 0, protocol: 0 }, 0);
        },
      }),
      ...[query, opening].map((packet): Case => ({
        name: `without the agent, DNS rules deny ${packet === query ? 'queries' : 'connections to port 53'}`,
        where: leaving(web),
        given: (rig) => ruled(rig, 12_345),
        packet,
        verdict: 'DROP_NO_DNS_PROXY',
      })),
      redirected('a connection to a DNS server outside goes to the agent'),
      redirected('a connection to a DNS server in a container goes to the agent', toDb),
      redirected('no policy applies on the way to the agent', opening, {
        given: (rig) => {
          listen(rig);
          rig.policy([]);
        },
      }),
      direct('connections go to the server if the agent does not listen', (rig) =>
        rig.maps.proxy.set(0, { ifindex: rig.ifindex('bridge'), netns: 12345, mac: INSIDE }),
      ),
      direct('connections go to the server if the networks of the container have no names', (rig) =>
        rig.maps.name.delete({ group: FRONT, name: '' }),
      ),
      direct("the agent's own connection for a container goes to the server", (rig) =>
        rig.maps.direct.set({ address: web.ip, port: PORT, protocol: 0 }, 0),
      ),
      direct('connections of a container with too many go to the server', (rig) =>
        rig.maps.direct.set({ address: web.ip, port: 0, protocol: 0 }, 0),
      ),
      direct(
        'a connection that has not begun with the agent continues to the server',
        () => {},
        toDb.tcp({ flags: 'A', acknowledgement: 1 }),
      ),
      direct(
        'a connection to another port goes to its server',
        () => {},
        toDb.tcp({ destinationPort: 5353 }),
      ),
      {
        name: "delivers the agent's packet to the container",
        where: { program: 'from_proxy', device: 'bridge' },
        given: listen,
        packet: toWeb,
        verdict: 'redirect',
        events: [],
      },
    ],
    family,
  );
}
