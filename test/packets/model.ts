/**
 * A simple model of the datapath, without tries, keys and clock. It only allows correct packets: if the datapath
 * forwards a packet that the model denies, that is a security bug. It uses its own frame parser (datagram.ts).
 */
import { addressBytes, addressFromBytes } from '../../base/core/index.ts';
import { CASTS, GATEWAY, host, UNSPECIFIED, partner, ROLES, world } from '../support/cast.ts';
import type { Cast, Role } from '../support/cast.ts';
import { readDatagram, turned, typeOf } from './datagram.ts';
import type { Datagram, Flow } from './datagram.ts';
import { PEER_ANY, PEER_NETWORK, PEER_WORLD } from './policy-entries.ts';
import type { Entry } from './policy-entries.ts';

/** One end of a flow, with what policy needs. */
interface Party {
  identity: number;
  role?: Role;
  isUnroutable?: boolean;
}

/** Published ports: protocol and port of the host → container and its port. */
export const SERVICES = new Map([
  ['6 8080', { name: 'web', port: 80 }],
  ['6 443', { name: 'client', port: 443 }],
  ['17 53', { name: 'db', port: 53 }],
]);

/** First port that clients use. */
const EPHEMERAL = 32_768;

/** A flow after translation. If it uses a published port, its destination is the container. */
interface Translated extends Flow {
  isPublished: boolean;
}

function nameOf({ protocol, from, to, message }: Flow): string {
  return `${protocol} ${from.ip} ${from.port} ${to.ip} ${to.port} ${message}`;
}

const NUMBERS = new Map<string, bigint>();

function numberOf(ip: string): bigint {
  const known = NUMBERS.get(ip);
  if (known !== undefined) return known;
  const number = BigInt(`0x${addressBytes(ip).toString('hex')}`);
  NUMBERS.set(ip, number);
  return number;
}

function isIn(ip: string, cidr: string): boolean {
  const [base = '', length = '0'] = cidr.split('/');
  const isSix = base.includes(':');
  const rest = BigInt((isSix ? 128 : 32) - Number(length));
  return isSix === ip.includes(':') && numberOf(ip) >> rest === numberOf(base) >> rest;
}

function isReachable(ip: string): boolean {
  if (!ip.includes(':')) {
    const first = Number(ip.split('.')[0]);
    return first !== 0 && first !== 127 && first < 224;
  }
  return !isLinkLocal(ip) && !isIn(ip, 'ff00::/8') && !isIn(ip, '::/96');
}

export function isLinkLocal(ip: string): boolean {
  return isIn(ip, 'fe80::/10');
}

/** Returns the cast with addresses of the same family. */
function castOf(ip: string): Cast {
  return CASTS[ip.includes(':') ? 1 : 0];
}

export class Model {
  entries: Entry[] = [];
  readonly roles: Role[] = ROLES.map((role) => ({ ...role }));
  /** Containers on internal networks. */
  readonly internal = new Set<number>();
  readonly #admitted = new Set<string>();
  /** Flows through published ports. */
  readonly #published = new Set<string>();
  /** Sources of hairpin connections, by the flow of their replies. */
  readonly #hairpins = new Map<string, Flow['from']>();
  readonly #fragments = new Map<string, Datagram>();
  readonly #mappings = new Map<string, Flow['from']>();

  forgetFlows(): void {
    for (const known of [this.#admitted, this.#published, this.#hairpins, this.#fragments, this.#mappings])
      known.clear();
  }

  /** Whether a container may send this frame. Stores the resulting state. */
  mayLeave(device: Role, frame: Buffer): boolean {
    const datagram = this.#read(frame);
    if (datagram === undefined || !this.#isValidSource(device, frame, datagram)) return false;
    this.#remember(datagram);
    const { destination, from, to } = datagram;
    if (
      !isReachable(destination) ||
      destination === GATEWAY[4] ||
      destination === GATEWAY[6] ||
      to.ip !== destination ||
      // An ICMP error may quote a packet to another address of its container.
      !this.#ownedBy(device, from.ip)
    )
      return false;
    const source = this.#hairpins.get(keyOf(datagram));
    if (source !== undefined) return this.#isReply({ ...datagram, to: source });
    return this.#mayPass(datagram);
  }

  /** Whether a frame from outside that opens a connection may be delivered as `inside`. */
  mayArrive(frame: Buffer, inside: Buffer): boolean {
    const datagram = this.#read(frame);
    const translated = datagram && this.#translate(datagram);
    if (datagram === undefined || translated?.isPublished !== true) return false;
    const parties = [datagram.source, datagram.from.ip].map((ip) => this.#partyAt(ip));
    if (parties.some(({ role, isUnroutable }) => role !== undefined || isUnroutable === true)) return false;
    if (this.#partyAt(datagram.from.ip).identity === host.identity) return false;
    this.#remember(datagram);
    return readDatagram(inside)?.destination === translated.to.ip && this.#mayPass(datagram);
  }

  /**
   * Whether the host's stack may send this frame to a container. `isPublished`: netfilter has translated a published
   * port. `isUnwanted`: otherwise, the host's rules do not let it open a connection.
   */
  mayEnter(
    device: Role,
    frame: Buffer,
    { isPublished, isUnwanted }: Record<'isPublished' | 'isUnwanted', boolean>,
  ): boolean {
    const datagram = this.#read(frame);
    if (
      datagram === undefined ||
      !this.#ownedBy(device, datagram.destination) ||
      datagram.to.ip !== datagram.destination
    )
      return false;
    if ([datagram.source, datagram.from.ip].some((ip) => this.#roleAt(ip) !== undefined)) return false;
    if (this.#partyAt(datagram.from.ip).isUnroutable === true) return false;
    this.#remember(datagram);
    if (isPublished) return this.#mayPass(datagram, { ...datagram, isPublished }) || this.#isReply(datagram);
    if (isUnwanted) return this.#isReply(datagram) || this.#isKnown(datagram);
    return this.#mayPass(datagram);
  }

  /** Whether a reply from the world may be delivered as `inside`. */
  mayReply(frame: Buffer, inside: Buffer): boolean {
    const datagram = this.#read(frame);
    const result = readDatagram(inside);
    if (
      datagram === undefined ||
      result === undefined ||
      datagram.destination !== castOf(datagram.destination).uplink.ip
    )
      return false;
    this.#remember(datagram);
    const { protocol, from, to, message } = datagram;
    const end = this.#mappings.get(`${protocol} ${from.ip} ${from.port} ${to.port}`);
    if (
      end === undefined ||
      to.ip !== datagram.destination ||
      result.destination !== end.ip ||
      datagram.isOpening
    )
      return false;
    const flow: Flow = { protocol, from, to: end, message };
    return this.#isReply(flow);
  }

  /** Checks and stores the translation of a frame to the world: its address outside, and the mapping for replies. */
  noteDeparture(before: Buffer, after: Buffer): boolean {
    const [inside, outside] = [this.#read(before), readDatagram(after)];
    if (inside === undefined || outside === undefined) return false;
    const { native, uplink } = castOf(inside.destination);
    const isNative = isIn(inside.destination, native.cidr);
    if (outside.source === inside.source) return isNative || this.#isReply(inside);
    const isService = outside.fragment === 'later' || SERVICES.has(`${inside.protocol} ${outside.from.port}`);
    if (isService && this.#isReply(inside)) return this.#isHosts(outside.source);
    if (outside.source !== uplink.ip || isNative) return false;
    const { protocol, to } = inside;
    if (outside.fragment !== 'later' && !inside.isReply)
      this.#mappings.set(`${protocol} ${to.ip} ${to.port} ${outside.from.port}`, inside.from);
    return true;
  }

  /** Stores a hairpin connection, whose replies have other addresses. */
  noteHairpin(before: Buffer, after: Buffer): void {
    const [inside, outside] = [this.#read(before), readDatagram(after)];
    if (inside === undefined || outside === undefined || inside.fragment !== 'none' || inside.isReply) return;
    const translated = this.#translate(inside);
    const isHairpin = this.#roleAt(translated.to.ip)?.container === this.#roleAt(inside.from.ip)?.container;
    if (!translated.isPublished || !isHairpin) return;
    const { protocol, from, to, message } = outside;
    this.#hairpins.set(keyOf({ protocol, from: to, to: from, message }), inside.from);
  }

  #isHosts(ip: string): boolean {
    const { host: own, uplink } = castOf(ip);
    return ip === own.ip || ip === uplink.ip;
  }

  /** Returns the flow with the container as destination, if it uses a published port. */
  #translate(flow: Flow): Translated {
    const service = this.#isHosts(flow.to.ip) ? SERVICES.get(`${flow.protocol} ${flow.to.port}`) : undefined;
    const role = ROLES.find(({ name }) => name === service?.name);
    if (service === undefined || role === undefined) return { ...flow, isPublished: false };
    const ip = flow.to.ip.includes(':') ? role.ip6 : role.ip4;
    return { ...flow, to: { ip, port: service.port }, isPublished: true };
  }

  identityOf(role: Role): number {
    return this.roles.find(({ name }) => name === role.name)?.identity ?? 0;
  }

  /** Returns the endpoint that has an address. */
  #roleAt(ip: string): Role | undefined {
    return this.roles.find((role) => role.ip4 === ip || role.ip6 === ip);
  }

  #ownedBy(device: Role, ip: string): boolean {
    return this.#roleAt(ip)?.container === device.container;
  }

  #isValidSource(device: Role, frame: Buffer, { source }: Datagram): boolean {
    const mac = (at: number): string =>
      frame
        .subarray(at, at + 6)
        .toString('hex')
        .replace(/..(?!$)/g, '$&:');
    return mac(6) === device.mac && mac(0) === device.gatewayMac && this.#ownedBy(device, source);
  }

  #partyAt(ip: string): Party {
    const role = this.#roleAt(ip);
    if (role !== undefined) return { identity: role.identity, role };
    const { host, uplink, partner, world, unused } = castOf(ip);
    if (ip === host.ip || ip === uplink.ip) return { identity: host.identity };
    if (isIn(ip, partner.cidr)) return { identity: partner.identity };
    return { identity: world.identity, isUnroutable: isIn(ip, unused.cidr) };
  }

  /** Parses a frame. A later fragment belongs to the flow of the first one. */
  #read(frame: Buffer): Datagram | undefined {
    const datagram = readDatagram(frame);
    if (datagram?.fragment !== 'later') return datagram;
    const first = this.#fragments.get(fragmentName(datagram));
    return first && { ...first, isOpening: false, fragment: 'later' };
  }

  #remember(datagram: Datagram): void {
    if (datagram.fragment === 'first') this.#fragments.set(fragmentName(datagram), datagram);
  }

  #mayPass(datagram: Datagram, translated = this.#translate(datagram)): boolean {
    if (this.#partyAt(datagram.destination).isUnroutable === true) return false;
    if (!translated.isPublished && !datagram.isOpening && this.#isReply(datagram)) return true;
    if (datagram.isReply) return this.#isKnown(translated);
    const isServers = !translated.isPublished && this.#isServers(datagram);
    if (!this.#mayOpen(translated)) return isServers;
    (translated.isPublished ? this.#published : this.#admitted).add(nameOf(translated));
    return true;
  }

  /**
   * Whether a server may continue a TCP connection that the datapath does not know. If one end is the host, policy must
   * also allow a connection from the server.
   */
  #isServers(datagram: Datagram): boolean {
    const { protocol, from, to, isOpening } = datagram;
    const isMidway = protocol === 6 && !isOpening && (from.port < EPHEMERAL || to.port >= EPHEMERAL);
    const others = [from, to].filter(({ ip }) => this.#roleAt(ip) === undefined);
    const request = turned(datagram);
    if (!isMidway || !others.every(({ ip }) => this.#isHosts(ip))) return false;
    const required = others.length === 0 ? [request] : [request, datagram];
    if (!required.every((flow) => this.#mayOpen({ ...flow, isPublished: false }))) return false;
    this.#admitted.add(nameOf(request));
    return true;
  }

  /** Whether it is a reply to a flow that was admitted and that policy still allows. */
  #isReply(flow: Flow): boolean {
    return this.#isKnown(turned(flow));
  }

  #isKnown(flow: Flow): boolean {
    const name = nameOf(flow);
    return (
      (this.#admitted.has(name) && this.#mayOpen({ ...flow, isPublished: false })) ||
      (this.#published.has(name) && this.#mayOpen({ ...flow, isPublished: true }))
    );
  }

  #mayOpen(flow: Translated): boolean {
    const { protocol, from, to, isPublished } = flow;
    const [initiator, responder] = [this.#partyAt(from.ip), this.#partyAt(to.ip)];
    const port = typeOf(flow) ?? to.port;
    if (initiator.identity === 0 || responder.identity === 0) return false;
    if (this.#isInternal(initiator) && isWorld(responder.identity)) return false;
    if (this.#isInternal(responder) && isWorld(initiator.identity)) return false;
    return (
      (initiator.role === undefined ||
        this.#decide('egress', initiator, responder, [protocol, port, isPublished])) &&
      (responder.role === undefined ||
        this.#decide('ingress', responder, initiator, [protocol, port, isPublished]))
    );
  }

  #isInternal({ role }: Party): boolean {
    return role !== undefined && this.internal.has(role.container);
  }

  #decide(
    direction: Entry['direction'],
    subject: Party,
    peer: Party,
    [protocol, port, isPublished]: [number, number, boolean],
  ): boolean {
    const [initiator, responder] = direction === 'egress' ? [subject, peer] : [peer, subject];
    const isNear = initiator.role?.groups.includes(responder.role?.network ?? 0) ?? false;
    const hits = this.entries
      .filter((entry) => entry.subject === subject.identity && entry.direction === direction)
      .filter((entry) => isPublished || entry.verdict !== 'published')
      .filter((entry) => entry.verdict !== (isNear && !isWorld(peer.identity) ? 'far' : 'near'))
      .filter((entry) => isPeer(entry.peer, peer.identity, isNear))
      .filter((entry) => isPort(entry, protocol, port));
    return hits.length > 0 && hits.every((entry) => entry.verdict !== 'deny');
  }
}

function keyOf({ protocol, from, to }: Flow): string {
  return `${protocol} ${from.ip} ${from.port} ${to.ip} ${to.port}`;
}

function isPeer(named: number, identity: number, isNear: boolean): boolean {
  if (named === PEER_ANY || named === identity) return true;
  return (named === PEER_NETWORK && isNear) || (named === PEER_WORLD && isWorld(identity));
}

function isPort(entry: Entry, protocol: number, port: number): boolean {
  if (entry.protocol === undefined) return true;
  if (entry.protocol !== protocol) return false;
  const rest = 16 - (entry.portBits ?? 16);
  return entry.port === undefined || port >> rest === entry.port >> rest;
}

function isWorld(identity: number): boolean {
  return identity === world.identity || identity >= partner.identity;
}

function fragmentName({ protocol, source, destination, id }: Datagram): string {
  return `${protocol} ${source} ${destination} ${id}`;
}

/** Whether a frame that the datapath answered is a valid request for the gateway or another endpoint. */
export function isNeighbourRequest(device: Role, frame: Buffer): boolean {
  if (frame.readUInt16BE(12) !== 0x0806) {
    if (!isSolicitation(device, frame)) return false;
    const target = addressFromBytes(frame, 62);
    return target === GATEWAY[6] || (target.includes(':') && isOtherEndpoint(device, target));
  }
  const [sender, target] = [frame.subarray(28, 32).join('.'), frame.subarray(38, 42).join('.')];
  return (
    isOwn(device, sender) &&
    (target === GATEWAY[4] || (sender !== UNSPECIFIED && isOtherEndpoint(device, target)))
  );
}

function isOtherEndpoint(device: Role, ip: string): boolean {
  return isReachable(ip) && !isOwn(device, ip);
}

/** Whether it is a neighbour solicitation from the container's own MAC and address that no router forwarded. */
function isSolicitation(device: Role, frame: Buffer): boolean {
  const source = addressFromBytes(frame, 22);
  const isPlain =
    frame.readUInt16BE(12) === 0x86dd && frame.readUInt8(20) === 58 && frame.readUInt8(54) === 135;
  const mac = frame
    .subarray(6, 12)
    .toString('hex')
    .replace(/..(?!$)/g, '$&:');
  const isValidSource = isOwn(device, source) || (isLinkLocal(source) && source !== GATEWAY[6]);
  return isPlain && frame.readUInt8(21) === 255 && mac === device.mac && isValidSource;
}

/** Whether an address belongs to the device's container or is unspecified. */
function isOwn(device: Role, ip: string): boolean {
  return (
    ip === UNSPECIFIED ||
    ROLES.some((role) => (role.ip4 === ip || role.ip6 === ip) && role.container === device.container)
  );
}

/** Whether it is a neighbour advertisement of the gateway. */
export function isFromGateway(frame: Buffer): boolean {
  const isPlain =
    frame.readUInt16BE(12) === 0x86dd && frame.readUInt8(20) === 58 && frame.readUInt8(54) === 136;
  return isPlain && frame.readUInt8(21) === 255 && addressFromBytes(frame, 22) === GATEWAY[6];
}
