/** The MAC addresses that stand for next hops, and neighbours that cannot be one. `web` is on the network of `client`. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseCidr } from '../../base/core/index.ts';
import { ConfigFlag, DropReason } from '../../bpf/index.ts';
import { Claims } from '../../network/datapath/index.ts';
import { PEER_DNS } from '../../policy/index.ts';
import { CASTS } from '../support/cast.ts';
import { ipBytes } from '../support/packet.ts';
import type { Packet } from '../support/packet.ts';
import { caseOf, delivered, inOrder, leaving, packetFrom, runCases } from './case.ts';
import type { Case, Step } from './case.ts';
import { query } from './dns-message.ts';
import { CURRENT } from './dns-sockets.ts';
import { hopMac } from './next-hop.ts';
import { isolation, PEER_NETWORK, PEER_WORLD, selecting } from './policy-entries.ts';
import { TCP } from './published.ts';
import { sharedRig } from './rig.ts';
import type { Rig } from './rig.ts';

const AGENT_MAC = '02:99:00:00:00:02';

function blockDomains(rig: Rig): void {
  rig.maps.proxy.set(0, { ifindex: rig.ifindex('bridge'), netns: CURRENT, mac: AGENT_MAC });
  rig.setFlags(ConfigFlag.CONFIG_DNS_FILTER);
}

const after = (...steps: Step[]) => ({ given: inOrder(...steps) });

for (const cast of CASTS) {
  const { family, client, web, db, partner, unused, everyone } = cast;
  const via = (next: string, destination: string): Packet =>
    packetFrom(client, destination)
      .ethernet({ destination: hopMac(next) })
      .tcp();
  const dropped = (name: string, packet: Packet, verdict: Case['verdict'], ...steps: Step[]): Case =>
    caseOf(name, [leaving(client), packet], verdict, {
      ...after(...steps),
      becomes: packet.ethernet({ destination: client.gatewayMac }),
    });
  const claim =
    (prefix: string, isVirtual = false) =>
    (rig: Rig): void => {
      const claims = new Claims(rig.maps.claim);
      claims.set(web.name, rig.ifindex(web.name), [{ cidr: parseCidr(prefix), isVirtual }]);
      claims.commit();
    };
  const [routed, direct] = [via(web.ip, partner.ip), via(web.ip, web.ip)];
  const back = { sourcePort: 80, destinationPort: 40000, flags: 'SA' };
  const answer = packetFrom(web, client.ip)
    .ethernet({ destination: hopMac(client.ip) })
    .tcp(back);
  const data = direct.tcp({ flags: 'A' }).payload('data');
  const connect = inOrder([leaving(client), direct], [leaving(web), answer], [leaving(client), data]);
  const withKind = (kind: string): Packet =>
    direct.ethernet({ destination: `0e:${kind}${hopMac(web.ip).slice(5)}` });
  const oddGateway = hopMac(unused.ip);
  const withRules = (rig: Rig): void => {
    const key = {
      prefixLength: 128,
      generation: rig.generation,
      subject: web.identity,
      peer: 0,
      direction: 1,
      protocol: TCP,
      port: 80,
    };
    rig.maps.request.set(key, { far: 1, near: 1, group: 0 });
    rig.maps.slot.set({ egress: 0, ingress: 1, egressAudited: 0, ingressAudited: 0 }, 1);
    rig.configure({ proxy: rig.ifindex('bridge') });
  };
  const ofPartner = answer.ip({ source: partner.ip });
  const egress =
    (...peers: number[]) =>
    (rig: Rig) =>
      rig.policy(
        selecting(
          client.identity,
          'egress',
          peers.map((peer) => ({ peer })),
        ),
        rig.generation + 1,
      );
  const asking = routed.udp().payload(query('api.test'));

  runCases(
    [
      caseOf(
        'with blocked domains, a query through a neighbour goes to the agent',
        [leaving(client), asking],
        asking.ethernet({ destination: AGENT_MAC }),
        after(blockDomains),
      ),
      dropped(
        'with blocked domains, DNS rules still drop a query through a neighbour',
        asking,
        'DROP_NOT_ROUTABLE',
        blockDomains,
        egress(PEER_NETWORK, PEER_WORLD, PEER_DNS),
      ),
      caseOf(
        'a segment of an open connection has the MAC of its destination',
        [leaving(client), data],
        delivered(data, web, 64),
        after(connect),
      ),
      dropped(
        'a segment of an open connection does not pass with the MAC of an unused address',
        data.ethernet({ destination: hopMac(unused.ip) }),
        'DROP_NO_NEIGHBOUR',
        connect,
      ),
      caseOf(
        'drops a frame whose MAC has no kind of next hop',
        [leaving(client), withKind('05')],
        'DROP_INVALID_DESTINATION_MAC',
      ),
      dropped(
        'drops a frame whose next hop is outside the container’s subnet',
        withKind('85'),
        'DROP_NO_NEIGHBOUR',
      ),
      caseOf(
        'a gateway’s MAC may look like that of a next hop',
        [leaving(client), direct.ethernet({ destination: oddGateway })],
        delivered(direct, web, 64),
        after((rig) => rig.place(client, { gatewayMac: oddGateway })),
      ),
      {
        ...dropped('a container is not its own next hop', via(client.ip, db.ip), 'DROP_NO_NEIGHBOUR'),
        event: { destinationIdentity: db.identity },
      },
      dropped('a container with another IPv4 gateway is no next hop', routed, 'DROP_NO_NEIGHBOUR', (rig) =>
        rig.place(web, {}, { gateway4: '10.210.0.254' }),
      ),
      dropped('a container with another IPv6 gateway is no next hop', routed, 'DROP_NO_NEIGHBOUR', (rig) =>
        rig.place(web, {}, { gateway6: 'fd00:210::fe' }),
      ),
      dropped(
        'DNS rules are not bypassed through a neighbour with TCP',
        routed.tcp({ destinationPort: 53 }),
        'DROP_NOT_ROUTABLE',
        (rig) =>
          rig.policy([...isolation(), { subject: client.identity, peer: PEER_DNS, direction: 'egress' }]),
      ),
      caseOf(
        'a container without DNS rules reaches a DNS server behind a neighbour',
        [leaving(client), routed.tcp({ destinationPort: 53 })],
        delivered(routed.tcp({ destinationPort: 53 }), web, 64),
      ),
      dropped(
        'a neighbour with rules on requests for the port gets no routed connection',
        routed,
        'DROP_NOT_ROUTABLE',
        withRules,
      ),
      caseOf(
        'a virtual prefix does not take the address of a container',
        [leaving(client), via(db.ip, db.ip)],
        'DROP_POLICY',
        { ...after(claim(unused.cidr, true)), becomes: packetFrom(client, db.ip).tcp() },
      ),
      caseOf(
        'no label allows the address of the gateway',
        [leaving(web), ofPartner],
        'DROP_INVALID_SOURCE_IP',
        {
          ...after(claim(everyone), (rig) =>
            rig.place(web, {}, { [family === 'IPv4' ? 'gateway4' : 'gateway6']: partner.ip }),
          ),
          becomes: ofPartner.ethernet({ destination: web.gatewayMac }),
        },
      ),
      dropped(
        'a former holder whose claim is no virtual address any more is no next hop',
        via(unused.ip, partner.ip),
        'DROP_NO_NEIGHBOUR',
        claim(unused.cidr),
        (rig) => rig.maps.holder.set(unused.ip, rig.ifindex(web.name)),
      ),
      caseOf(
        'a reply from behind a neighbour passes if a new policy allows the address',
        [leaving(web), ofPartner],
        delivered(ofPartner, client, 64),
        after(claim(everyone), [leaving(client), routed], egress(PEER_NETWORK, PEER_WORLD)),
      ),
      caseOf(
        'a reply from behind a neighbour stops if a new policy denies the address',
        [leaving(web), ofPartner],
        'DROP_POLICY',
        {
          ...after(claim(everyone), [leaving(client), routed], egress(PEER_NETWORK)),
          becomes: ofPartner.ethernet({ destination: web.gatewayMac }),
        },
      ),
    ],
    family,
  );
}

test('an IPv6 address outside the subnet gets a MAC that leads to it, and to no container with the same last bytes', () => {
  const rig = sharedRig();
  const { client, web } = CASTS[1];
  for (const target of ['fd00:211::a', 'fd00:210::1:0:a']) {
    const solicitation = packetFrom(client, target)
      .ip({ ttl: 255 })
      .icmp({ type: 135, id: 0, sequence: 0 })
      .payload(ipBytes(target));
    const mac = rig.send('from_container', client.name, solicitation.bytes()).bytes.subarray(-6);
    const destination = mac.toString('hex').replace(/..(?!$)/g, '$&:');
    const reasonOf = (address: string): number | undefined =>
      rig
        .send(
          'from_container',
          client.name,
          packetFrom(client, address).ethernet({ destination }).tcp().bytes(),
        )
        .events.at(-1)?.reason;
    assert.equal(reasonOf(web.ip), DropReason.DROP_NO_NEIGHBOUR);
    assert.notEqual(reasonOf(target), DropReason.DROP_NO_NEIGHBOUR);
  }
});
