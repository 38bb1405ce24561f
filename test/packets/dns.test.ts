import { CASTS } from '../support/cast.ts';
import { Packet, words } from '../support/packet.ts';
import { delivered, leaving, packetFrom, pass, runCases } from './case.ts';
import type { Case } from './case.ts';
import { FLAG, options, query, response, TYPE, unknownName } from './dns-message.ts';
import type { Rig } from './rig.ts';

const [FRONT, BACK, OTHER] = [2, 3, 4];
const [ADDRESS4, ADDRESS6] = ['10.210.0.80', 'fd00:210::80'];
const LONG = `${'x'.repeat(63)}.weir`;

/** Writes a name as network/datapath/service/name-map.ts does. */
function add(rig: Rig, name: string, group: number, [ip4, ip6] = [ADDRESS4, ADDRESS6]): void {
  const labels = name.split('.').map((label) => String.fromCharCode(label.length) + label);
  rig.maps.name.set({ group, name: labels.join('') }, { ip4, ip6 });
}

function fill(rig: Rig): void {
  for (const name of ['web.weir', 'web', LONG]) add(rig, name, FRONT);
  add(rig, 'back.weir', BACK);
  add(rig, 'other.weir', OTHER);
  add(rig, 'only4.weir', FRONT, [ADDRESS4, '::']);
  add(rig, 'only6.weir', FRONT, ['0.0.0.0', ADDRESS6]);
}

for (const { family, web, client, db, world, group, headerSize } of CASTS) {
  const sent = packetFrom(web, world.ip).udp({ sourcePort: 40000, destinationPort: 53 });
  const back = new Packet()
    .ethernet({ source: web.gatewayMac, destination: web.mac })
    .ip({ source: world.ip, destination: web.ip })
    .udp({ sourcePort: 53, destinationPort: 40000 });

  const answered = (name: string, asked: Buffer, answer: Buffer, more: Partial<Case> = {}): Case => ({
    ...{ name, where: leaving(web), given: fill, packet: sent.payload(asked), verdict: 'reply' },
    ...{ becomes: back.payload(answer), events: [], ...more },
  });
  /** A query to another container, which gets it unchanged. */
  const forwarded = (name: string, packet: Packet, more: Partial<Case> = {}): Case => ({
    ...{
      name,
      where: leaving(web),
      given: fill,
      packet,
      verdict: 'redirect',
      becomes: delivered(packet, db),
    },
    ...more,
  });
  const toDb = packetFrom(web, db.ip).udp({ sourcePort: 40000, destinationPort: 53 });
  const ignored = (name: string, asked: Buffer): Case => forwarded(name, toDb.payload(asked));

  const withTrailer = (packet: Packet): Packet =>
    packetFrom(web, db.ip)
      .ip({ protocol: 17 })
      .payload(Buffer.concat([packet.datagram().subarray(headerSize), Buffer.alloc(4)]));

  const A = query('web.weir');
  const AAAA = query('web.weir', { type: TYPE.AAAA });

  runCases(
    [
      answered('answers an A query for a service with its IPv4 address', A, response(A, ADDRESS4)),
      answered('answers an AAAA query for a service with its IPv6 address', AAAA, response(AAAA, ADDRESS6)),
      ...['xeir', 'wxir', 'wexr', 'weix', 'weirs'].map((label) =>
        ignored(`forwards a query for an unknown name below "${label}"`, query(`api.${label}`)),
      ),
      forwarded('forwards a query with bytes behind its UDP length', withTrailer(toDb.payload(A))),
      family === 'IPv4'
        ? answered('answers a query without a checksum without one', A, A, {
            packet: sent.udp({ checksum: 0 }).payload(A),
            becomes: back.udp({ checksum: 0 }).payload(response(A, ADDRESS4)),
          })
        : forwarded('forwards a query without a checksum', toDb.udp({ checksum: 0 }).payload(A)),
      {
        ...{
          name: 'does not answer in the name of an address that cannot be forwarded',
          where: leaving(web),
          given: fill,
        },
        packet: sent.ip({ destination: family === 'IPv4' ? '127.0.0.1' : '::1' }).payload(A),
        verdict: 'DROP_UNKNOWN_L3_TARGET',
      },
      answered('answers a name without a dot', query('web'), response(query('web'), ADDRESS4)),
      answered('answers the longest name', query(LONG), response(query(LONG), ADDRESS4)),
      answered(
        'finds a service on another network of the container',
        query('back.weir'),
        response(query('back.weir'), ADDRESS4),
      ),
      answered(
        'a service on a network of other containers does not exist',
        query('other.weir'),
        unknownName(query('other.weir')),
      ),
      answered(
        'answers without an address if the service has none of this family',
        query('only6.weir'),
        response(query('only6.weir')),
      ),
      answered(
        'answers an AAAA query for a service with only an IPv4 address without an address',
        query('only4.weir', { type: TYPE.AAAA }),
        response(query('only4.weir', { type: TYPE.AAAA })),
      ),
      ...[TYPE.MX, TYPE.TXT, TYPE.SOA, TYPE.ANY].map((type) =>
        answered(
          `answers a query of type ${type} for a service without records`,
          query('web.weir', { type }),
          response(query('web.weir', { type })),
        ),
      ),
      answered(
        'an unknown name below "weir" does not exist',
        query('absent.weir'),
        unknownName(query('absent.weir')),
      ),
      answered(
        'a name below a service does not exist',
        query('a.web.weir'),
        unknownName(query('a.web.weir')),
      ),
      answered(
        'ignores the case of the name, and repeats it in the answer',
        query('wEB.Weir'),
        response(query('wEB.Weir'), ADDRESS4),
      ),
      answered('ignores the case of "weir"', query('absent.WEIR'), unknownName(query('absent.WEIR'))),
      answered(
        'answers a query with EDNS without an EDNS record',
        query('web.weir', { counts: [1, 0, 0, 1], rest: options() }),
        response(A, ADDRESS4),
      ),
      answered(
        'answers a padded query',
        query('web.weir', { counts: [1, 0, 0, 1], rest: options(91) }),
        response(A, ADDRESS4),
      ),
      answered(
        'repeats the flags "recursion desired" and "checking disabled"',
        query('web.weir', { flags: 0x0010 }),
        response(query('web.weir', { flags: 0x0010 }), ADDRESS4),
      ),
      answered('answers also if policy denies everything', A, response(A, ADDRESS4), {
        given: (rig) => {
          fill(rig);
          rig.policy([]);
        },
      }),
      answered('drops a query with a spoofed source', A, A, {
        packet: packetFrom(web, world.ip).ip({ source: client.ip }).udp().payload(A),
        verdict: 'DROP_INVALID_SOURCE_IP',
        becomes: packetFrom(web, world.ip).ip({ source: client.ip }).udp().payload(A),
        events: ['drop 132 egress'],
      }),
      answered('drops a query to a multicast address', A, A, {
        packet: packetFrom(web, group).udp().payload(A),
        verdict: family === 'IPv4' ? 'DROP_UNKNOWN_L3_TARGET' : 'DROP_MULTICAST',
        becomes: packetFrom(web, group).udp().payload(A),
        events: undefined as never,
      }),
      answered('answers a client that uses a DNS server on this host', A, response(A, ADDRESS4), {
        given: (rig) => {
          fill(rig);
          const other = toDb.payload(query('example.org'));
          const reply = packetFrom(db, web.ip).udp({ sourcePort: 53, destinationPort: 40000 });
          for (let i = 0; i < 3; i++) {
            pass(rig, leaving(web), other);
            pass(rig, leaving(db), reply);
          }
        },
        packet: toDb.payload(A),
        becomes: back.ip({ source: db.ip }).payload(response(A, ADDRESS4)),
      }),
      ignored('forwards a query for another name', query('example.org')),
      ignored('forwards a query for "weir" itself', query('weir')),
      ignored('forwards a query for a name that only ends with the letters "weir"', query('tweir')),
      ignored('forwards a query for a label that contains the bytes of "weir"', query('a.\x04weir')),
      ignored('forwards a query for the root', query('')),
      ignored('forwards a name that is longer than any service', query(`${'x'.repeat(63)}.a.weir`)),
      ignored('forwards a query of another class', query('web.weir', { class: 3 })),
      ignored('forwards a response', query('web.weir', { flags: FLAG.response })),
      ignored('forwards an update', query('web.weir', { flags: 0x2800 })),
      ignored('forwards a truncated query', query('web.weir', { flags: FLAG.truncated })),
      ignored('forwards a query with two questions', query('web.weir', { counts: [2, 0, 0, 0] })),
      ignored('forwards a query with an answer', query('web.weir', { counts: [1, 1, 0, 0] })),
      ignored('forwards a query with bytes after the question', query('web.weir', { rest: words(0) })),
      ignored('forwards a query without its EDNS record', query('web.weir', { counts: [1, 0, 0, 1] })),
      ignored(
        'forwards a query with another record than EDNS',
        query('web.weir', {
          counts: [1, 0, 0, 1],
          rest: Buffer.concat([Buffer.alloc(1), words(250, 1, 0, 0, 0)]),
        }),
      ),
      ignored(
        'forwards a query with a compressed name',
        Buffer.concat([A.subarray(0, 12), words(0xc00c, 1, 1)]),
      ),
      ignored('forwards half a query', A.subarray(0, 20)),
      ignored('forwards an empty datagram', Buffer.alloc(0)),
      forwarded('forwards a query to another port', toDb.udp({ destinationPort: 5353 }).payload(A)),
      forwarded('forwards the first fragment of a query', toDb.payload(A).fragment(0, 24)),
      forwarded('forwards a query by TCP', packetFrom(web, db.ip).tcp({ destinationPort: 53, flags: 'S' })),
    ],
    family,
  );
}
