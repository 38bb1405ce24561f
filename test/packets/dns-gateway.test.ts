/** Queries of a container whose runtime has no DNS server, if they may reach no server. */
import { EndpointFlag } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import { Packet } from '../support/packet.ts';
import { balance, serviceAddress } from './balanced.ts';
import { leaving, packetFrom, runCases } from './case.ts';
import type { Case } from './case.ts';
import { nameBytes, options, query, response } from './dns-message.ts';
import { selecting } from './policy-entries.ts';
import type { Rig } from './rig.ts';

const { ENDPOINT_NO_RESOLVER: NO_RESOLVER, ENDPOINT_NO_WORLD: NO_WORLD } = EndpointFlag;
/** A response, recursion desired and available, and NXDOMAIN. */
const NO_SUCH_NAME = 0x8183;
/** Longer than the names that the datapath looks up. */
const NAME = `${'x'.repeat(63)}.${'y'.repeat(63)}.example`;
const EDNS = { counts: [1, 0, 0, 1], rest: options() } satisfies Parameters<typeof query>[1];

for (const cast of CASTS) {
  const { family, web, db, host, world } = cast;
  const asking = (server: string, flags?: number): Packet =>
    packetFrom(web, server)
      .udp({ sourcePort: 40000, destinationPort: 53 })
      .payload(query(NAME, { ...EDNS, ...(flags !== undefined && { flags }) }));
  const answerOf = (server: string): Packet =>
    new Packet()
      .ethernet({ source: web.gatewayMac, destination: web.mac })
      .ip({ source: server, destination: web.ip })
      .udp({ sourcePort: 53, destinationPort: 40000 })
      .payload(query(NAME, { ...EDNS, flags: NO_SUCH_NAME }));
  const denying = (flags: number) => (rig: Rig) => {
    rig.policy(selecting(web.identity, 'egress', []));
    rig.place(web, { flags });
  };
  const internal = (rig: Rig): void => rig.place(web, { flags: NO_RESOLVER | NO_WORLD });
  const named = (name: string): Packet => asking(host.ip).payload(query(name));
  const pod = (rig: Rig): void => {
    rig.place(web, { flags: EndpointFlag.ENDPOINT_POD });
    for (const name of ['api', 'api.weir'])
      rig.maps.name.set(
        { group: web.network, name: nameBytes(name).toString('latin1') },
        { ip4: db.ip4, ip6: '::' },
      );
  };
  const cases: Omit<Case, 'where'>[] = [
    {
      name: 'a query that policy denies gets NXDOMAIN',
      given: denying(NO_RESOLVER),
      packet: asking(world.ip),
      verdict: 'DROP_POLICY',
      hasReply: true,
      becomes: answerOf(world.ip),
    },
    {
      name: 'a refused query to a service whose backend has another port gets NXDOMAIN from the service',
      given: (rig) => {
        balance(rig, cast, [{ address: db.ip, port: 5353 }], { port: 53, protocol: 17 });
        denying(NO_RESOLVER | EndpointFlag.ENDPOINT_REJECTS)(rig);
      },
      packet: asking(serviceAddress(cast)),
      verdict: 'DROP_POLICY',
      hasReply: true,
      becomes: answerOf(serviceAddress(cast)),
    },
    {
      name: 'a denied query of a container with a resolver gets no response',
      given: denying(0),
      packet: asking(world.ip),
      verdict: 'DROP_POLICY',
    },
    {
      name: 'a denied message that is no query gets no response',
      given: denying(NO_RESOLVER),
      packet: asking(world.ip, NO_SUCH_NAME),
      verdict: 'DROP_POLICY',
    },
    {
      name: 'a denied query in fragments gets no response',
      given: denying(NO_RESOLVER),
      packet: asking(world.ip).fragment(0, 32),
      verdict: 'DROP_POLICY',
    },
    {
      name: 'a denied datagram without a DNS header gets no response',
      given: denying(NO_RESOLVER),
      packet: asking(world.ip).payload('short'),
      verdict: 'DROP_POLICY',
    },
    {
      name: 'a query that the server’s policy denies gets no response',
      given: (rig) => {
        rig.policy(selecting(db.identity, 'ingress', []));
        rig.place(web, { flags: NO_RESOLVER });
      },
      packet: asking(db.ip),
      verdict: 'DROP_POLICY',
    },
    {
      name: 'a denied datagram to another port gets no response',
      given: denying(NO_RESOLVER),
      packet: asking(world.ip).udp({ destinationPort: 54 }),
      verdict: 'DROP_POLICY',
    },
    {
      name: 'a pod’s query for the name of a service is left to the cluster’s server',
      given: pod,
      packet: named('api'),
      verdict: 'stack',
    },
    {
      name: 'a pod’s query for a name below "weir" is answered',
      given: pod,
      packet: named('api.weir'),
      verdict: 'reply',
      becomes: answerOf(host.ip).payload(response(query('api.weir'), db.ip4)),
    },
    {
      name: 'the gateway of an internal network answers NXDOMAIN without the agent',
      given: internal,
      packet: asking(web.gateway),
      verdict: 'reply',
      becomes: answerOf(web.gateway),
    },
    {
      name: 'a connection to the gateway of an internal network does not reach a server of the host',
      given: internal,
      packet: packetFrom(web, web.gateway).tcp({ destinationPort: 53, flags: 'S' }),
      verdict: 'DROP_NO_DNS_PROXY',
    },
  ];
  runCases(
    cases.map((each) => ({ ...each, where: leaving(web) })),
    family,
  );
}
