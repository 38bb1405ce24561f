/** Published ports with a backend on another host: on the host that relays, and on that of the backend. */
import assert from 'node:assert/strict';
import { EndpointFlag, IpcacheFlag } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import { Packet } from '../support/packet.ts';
import { balance } from './balanced.ts';
import { arriving, leaving, packetFrom, packetTo, pass, runCases } from './case.ts';
import type { Case } from './case.ts';
import { selecting } from './policy-entries.ts';
import { publicationOf, TCP } from './published.ts';
import type { Rig } from './rig.ts';

const IDENTITY = { relay: 8, node: 6, container: 1010 } as const;
const MAC = '02:88:00:00:00:77';

for (const cast of CASTS) {
  const { family, web, db, world, uplink } = cast;
  const at = (four: string, six: string): string => (family === 'IPv4' ? four : six);
  const [other, third] = [at('192.0.2.77', '2001:db8::77'), at('192.0.2.78', '2001:db8::78')];
  const [away, ofThird] = [at('10.210.9.5', 'fd00:210:9::5'), at('10.210.9.6', 'fd00:210:9::6')];

  /** Two other hosts have a container each. Port 80 of `db` belongs to a published service. */
  const cluster = (rig: Rig): void => {
    rig.configure({ overlay: 99 });
    for (const [host, container] of [
      [other, away],
      [third, ofThird],
    ] as const) {
      const entry = { network: 0, groups: [], range: 0, announced: 0, tunnel: host };
      const remote = { ...entry, identity: IDENTITY.container, flags: IpcacheFlag.IPCACHE_REMOTE };
      rig.maps.ipcache.set({ prefixLength: 128, address: container }, remote);
      rig.maps.ipcache.set(
        { prefixLength: 128, address: host },
        { ...entry, identity: IDENTITY.node, flags: 0 },
      );
      const segment = { ifindex: rig.ifindex('uplink'), mac: MAC, ownMac: uplink.mac };
      rig.maps.node.set(host, { ...segment, address: host, ownAddress: uplink.ip, flags: 0, mtu: 1450 });
    }
    rig.place(db, { flags: EndpointFlag.ENDPOINT_SPANNED });
    rig.maps.relayed.set({ address: db.ip, port: 80, protocol: TCP }, 1);
  };
  const inTunnel = (packet: Packet, source = other): Packet => {
    const header = Buffer.from([8, 0, 0, 0, 0, 0, IDENTITY.relay, 0]);
    return new Packet()
      .ethernet({ source: MAC, destination: uplink.mac })
      .ip({ source, destination: uplink.ip })
      .udp({ sourcePort: 50000, destinationPort: 8472, checksum: 0 })
      .payload(Buffer.concat([header, packet.bytes()]));
  };
  const from = (client: string, destinationPort = 80): Packet =>
    packetTo(db, client).tcp({ sourcePort: 40000, destinationPort });
  /** The frame loses the headers of the tunnel. */
  const arrival = (
    name: string,
    packet: Packet,
    verdict: Case['verdict'],
    more: Partial<Case> = {},
  ): Case => ({
    ...{ name, where: arriving, given: cluster, packet: inTunnel(packet), verdict },
    ...{ counted: packet.bytes().length, ...more },
    becomes: verdict === 'redirect' ? packet : packet.ethernet({ source: MAC, destination: uplink.mac }),
  });
  const answer = packetFrom(db, world.ip).tcp({ sourcePort: 80, destinationPort: 40000, flags: 'SA' });
  const connected = (rig: Rig): void => {
    cluster(rig);
    pass(rig, arriving, inTunnel(from(world.ip)));
  };
  const request = publicationOf(cast).toUplink(world.ip).tcp({ sourcePort: 5000, destinationPort: 8000 });

  runCases(
    [
      {
        name: 'without a local backend, a client outside is sent to that of another host with its address',
        way: 'direct',
        where: arriving,
        given: (rig) => {
          cluster(rig);
          balance(rig, cast, [{ address: away, port: 80 }], {
            address: at('0.0.0.0', '::'),
            port: 8000,
            far: 1,
          });
        },
        packet: request,
        verdict: 'redirect',
        becomes: request.ip({ destination: away, ttl: 63 }).tcp({ destinationPort: 80 }),
        events: ['trace TO_OVERLAY ingress'],
      },
      arrival('a relayed client reaches a published backend', from(world.ip), 'redirect', {
        check: (rig) =>
          assert.deepEqual(
            [...rig.maps.ct.entries()].map(([, { node }]) => node),
            [other],
          ),
      }),
      arrival('a container of the relay reaches a published backend', from(away), 'redirect'),
      arrival(
        'drops a relayed packet to a port that is not published',
        from(world.ip, 81),
        'DROP_NOT_PUBLISHED',
      ),
      arrival(
        'drops a relayed packet to a network of this host alone',
        from(world.ip),
        'DROP_NOT_PUBLISHED',
        {
          given: (rig) => {
            cluster(rig);
            rig.place(db, { flags: 0 });
          },
        },
      ),
      arrival(
        'drops a relayed packet from a container of a third host',
        from(ofThird),
        'DROP_FOREIGN_SENDER',
      ),
      arrival('drops a relayed packet from a container of this host', from(web.ip), 'DROP_INVALID_SOURCE_IP'),
      arrival(
        'drops a relayed packet from a machine that is no host',
        from(world.ip),
        'DROP_FOREIGN_SENDER',
        {
          given: (rig) => {
            cluster(rig);
            rig.maps.ipcache.delete({ prefixLength: 128, address: other });
          },
        },
      ),
      arrival(
        'a relayed client with an address of this host is not the host',
        from(cast.host.ip),
        'DROP_POLICY',
        {
          given: (rig) => {
            cluster(rig);
            rig.policy(selecting(db.identity, 'ingress', [{ peer: 1, protocol: TCP, port: 80 }]));
          },
        },
      ),
      arrival(
        'a second relay cannot take over a connection',
        from(world.ip).tcp({ flags: 'A' }),
        'DROP_PORT_CLASH',
        {
          given: connected,
          packet: inTunnel(from(world.ip).tcp({ flags: 'A' }), third),
        },
      ),
      {
        name: 'a reply to a relayed client leaves unchanged through the tunnel',
        where: leaving(db),
        given: connected,
        packet: answer,
        verdict: 'redirect',
        becomes: answer,
        events: ['trace TO_OVERLAY egress'],
      },
    ],
    family,
  );
}
