/**
 * Random connections, floods, forged packets, and changes of policy and backends, compared with a model that knows
 * which connections must work. WEIR_MODEL_SEED sets the sequence.
 */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { sized } from '../../base/core/long.test-support.ts';
import { TraceLevel } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import type { Cast } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import { Random } from '../support/random.ts';
import { balance, serviceAddress } from './balanced.ts';
import { arriving, describeEvent, leaving, packetFrom, packetTo, translated, unwanted } from './case.ts';
import type { Where } from './case.ts';
import { readDatagram } from './datagram.ts';
import type { Flow } from './datagram.ts';
import { flood, OPENED, SHORT } from './flood.ts';
import { isolation, PEER_ANY } from './policy-entries.ts';
import type { Entry } from './policy-entries.ts';
import { publicationOf } from './published.ts';
import { Rig, tableOf } from './rig.ts';
import { SEED } from './seed.ts';
import { CASTS_ON_WAYS, needsOn, titleOn, type Way } from './way.ts';

const STEPS = sized(3000, 10_000, 1_000_000);
/** Of the table, which the floods fill. */
const SIZE = 4096;
const LIVE = 300;
/** Some connections end without closing their entries. This many expire at once, or they would fill a share. */
const ABANDONED = 32;
const FLOOD = 160;
const [PASSED, REDIRECTED] = [0, 7];
const HOST_PORT = 8000;
/** Ports of clients. */
const [FIRST_PORT, LAST_PORT] = [33_000, 60_000];
const BACKENDS = [8001, 8002, 8003, 8004, 8005, 8006];
const KINDS = ['service', 'direct', 'world', 'outside'] as const;
type Kind = (typeof KINDS)[number];
type Ends = Pick<Flow, 'from' | 'to'>;

interface Connection {
  kind: Kind;
  /** The client's port. */
  port: number;
  /** The port of the backend that netfilter has chosen, for a client outside through the stack. */
  chosen: number;
  /** Where the server receives it: address and port, and the source port that it sees. */
  server: { ip: string; port: number };
  seen: Flow['from'];
  /** What has happened to it, for the report of a failure. */
  history: string[];
}

const rig = new Rig({ ...tableOf(SIZE), weir_backend: 32_768 }); // former sets of backends stay
after(() => rig.close());

/** Deletes the entries whose ports are chosen, as the agent does after their timeout. */
function expire(isChosen: (ports: number[]) => boolean): void {
  const { ct, nat, balance: chosen } = rig.maps;
  for (const [key] of [...ct.entries()]) if (isChosen([key.lowPort, key.highPort])) ct.delete(key);
  for (const [key, { port }] of [...nat.entries()]) if (isChosen([port])) nat.delete(key);
  for (const [key] of [...chosen.entries()]) if (isChosen([key.remotePort])) chosen.delete(key);
  rig.reclaim();
}

class Run {
  readonly #random = new Random(SEED);
  readonly #cast: Cast;
  readonly #connections: Connection[] = [];
  readonly #denied = new Set<Kind>();
  readonly #abandoned = new Set<number>();
  #backends = [8001, 8002, 8003];
  #set = 10;
  #flooded = 0;
  #nextPort = FIRST_PORT;
  /** Ports that had a connection when the ports started again. They stay unused until the next time. */
  #inUse = new Set<number>();
  /** Events of the last packet, for the report of a failure. */
  #lastEvents = '';

  constructor(cast: Cast, way: Way) {
    this.#cast = cast;
    rig.reset(way);
    rig.configure({ traceLevel: TraceLevel.TRACE_NONE, natHigh: 65_000 });
    this.#setBackends(this.#backends);
  }

  step(): void {
    const random = this.#random;
    const connection = this.#connections.length > 0 ? random.pick(this.#connections) : undefined;
    if (connection === undefined || (this.#connections.length < LIVE && random.once(4))) this.#open();
    else this.#change(connection, random.below(2000));
  }

  /** `choice` is a number below 2,000. */
  #change(connection: Connection, choice: number): void {
    if (choice < 1) this.#changePolicy();
    else if (choice < 10) this.#changeBackends();
    else if (choice < 60) this.#close(connection);
    else if (choice < 75) this.#flood();
    else if (choice < 80) rig.reclaim();
    else if (choice < 200) this.#forge(connection);
    else if (choice < 1100) this.#request(connection, 'PA');
    else this.#reply(connection, 'PA');
  }

  #open(kind = this.#random.pick(KINDS)): void {
    this.#nextPort++;
    if (this.#nextPort > LAST_PORT) this.#reusePorts();
    const connection: Connection = {
      kind,
      port: this.#nextPort,
      chosen: this.#random.pick(this.#backends),
      server: { ip: '', port: 0 },
      seen: { ip: '', port: 0 },
      history: [],
    };
    if (this.#inUse.has(connection.port)) return;
    const sent = this.#send(connection, 'S');
    assert.equal(sent !== undefined, !this.#denied.has(kind), `${kind}: a new connection`);
    if (sent === undefined) return;
    connection.server = sent.to;
    connection.seen = sent.from;
    if (kind === 'service' || kind === 'outside')
      assert.ok(this.#backends.includes(sent.to.port), 'a backend');
    this.#reply(connection, 'SA');
    this.#request(connection, 'A');
    this.#connections.push(connection);
  }

  /** Starts again with the first port. By then, entries of connections that were closed before have expired. */
  #reusePorts(): void {
    this.#nextPort = FIRST_PORT;
    const live = new Set(this.#connections.map(({ port }) => port));
    this.#inUse = live;
    expire((ports) => !ports.some((port) => live.has(port)));
  }

  #close(connection: Connection): void {
    const isDenied = this.#denied.has(connection.kind);
    if (!isDenied) this.#request(connection, 'R');
    // a reset from outside needs the right sequence number, which the model does not track
    if (isDenied || connection.kind === 'outside') this.#abandoned.add(connection.port);
    this.#forget(connection);
    if (this.#abandoned.size < ABANDONED) return;
    expire((ports) => ports.some((port) => this.#abandoned.has(port)));
    this.#abandoned.clear();
  }

  #forget(connection: Connection): void {
    this.#connections.splice(this.#connections.indexOf(connection), 1);
  }

  /** The client sends: the server must receive it as before, or nothing if policy denies the connection. */
  #request(connection: Connection, flags: string): void {
    connection.history.push(`client ${flags}`);
    const sent = this.#send(connection, flags);
    if (this.#denied.has(connection.kind)) return assert.equal(sent, undefined, reportOf(connection));
    const { server, seen } = connection;
    assert.deepEqual([sent?.to, sent?.from], [server, seen], reportOf(connection));
  }

  /** The server sends: the client must receive it from the address that it knows. */
  #reply(connection: Connection, flags: string): void {
    const { kind, port, history } = connection;
    history.push(`server ${flags}`);
    const received = this.#answer(connection, flags);
    if (this.#denied.has(kind)) return assert.equal(received, undefined, reportOf(connection));
    const { to, from } = this.#known(connection);
    assert.deepEqual(
      [received?.from, received?.to],
      [to, { ...from, port }],
      `${reportOf(connection)} (${this.#lastEvents})`,
    );
  }

  /** The connection as its client knows it, or netfilter after its translation. */
  #known({ kind, port, chosen }: Connection): Ends {
    const { web, world, partner, uplink, db } = this.#cast;
    const to = {
      service: { ip: serviceAddress(this.#cast), port: 80 },
      direct: { ip: db.ip, port: 80 },
      world: { ip: world.ip, port: 443 },
      outside: rig.way === 'stack' ? { ip: db.ip, port: chosen } : { ip: uplink.ip, port: HOST_PORT },
    }[kind];
    return { from: { ip: kind === 'outside' ? partner.ip : web.ip, port }, to };
  }

  #send(connection: Connection, flags: string): Ends | undefined {
    const { web } = this.#cast;
    const { from, to } = this.#known(connection);
    const [where, base] =
      connection.kind === 'outside' ? this.#fromClient(from.ip) : [leaving(web), packetFrom(web, to.ip)];
    const packet = base.tcp({ sourcePort: from.port, destinationPort: to.port, flags });
    return this.#pass(connection.kind, where, packet);
  }

  #answer({ kind, server, seen }: Connection, flags: string, sequence = 1): Ends | undefined {
    const { db } = this.#cast;
    const [where, base] =
      kind === 'world' ? this.#fromServer(server.ip) : [leaving(db), packetFrom(db, seen.ip)];
    const packet = base.tcp({ sourcePort: server.port, destinationPort: seen.port, flags, sequence });
    return this.#pass(kind, where, packet);
  }

  /** Returns how a packet of a client outside reaches the programs. */
  #fromClient(ip: string): [Where, Packet] {
    const { db } = this.#cast;
    if (rig.way === 'stack') return [translated(db), packetTo(db, ip)];
    return [arriving, publicationOf(this.#cast).toUplink(ip)];
  }

  /** The same for a server outside. */
  #fromServer(ip: string): [Where, Packet] {
    const { web } = this.#cast;
    return rig.way === 'stack' ? [unwanted(web), packetTo(web, ip)] : this.#fromClient(ip);
  }

  /** Returns the flow of the forwarded packet; undefined if it was dropped. */
  #pass(kind: Kind, where: Where, packet: Packet): Ends | undefined {
    const { action, bytes, events } = rig.send(where.program, where.device, packet.bytes(), where);
    this.#lastEvents = events.map(describeEvent).join();
    if (action !== PASSED && action !== REDIRECTED) return undefined;
    const isForStack = rig.way === 'stack' && (kind === 'world' || kind === 'outside');
    assert.equal(action, isForStack ? PASSED : REDIRECTED, kind);
    const datagram = readDatagram(bytes);
    return datagram && { from: datagram.from, to: datagram.to };
  }

  /** Forges a reset or SYN of the server outside, with a wrong sequence number. */
  #forge(connection: Connection): void {
    if (connection.kind === 'world') this.#answer(connection, this.#random.pick(['R', 'S']), 0x7000_0000);
  }

  /** Another container opens many connections, and so does a client outside that never answers. */
  #flood(): void {
    const { client, partner } = CASTS[0];
    const datagrams = [[client, packetFrom(client, partner.ip).udp()]] as const;
    flood(rig, this.#random.pick([OPENED, SHORT, datagrams]), FLOOD, (this.#flooded += FLOOD));
    const [where, syn] = this.#fromClient(this.#cast.world.ip);
    const destinationPort = rig.way === 'stack' ? this.#backends[0]! : HOST_PORT;
    for (let at = 0; at < FLOOD / 8; at++)
      this.#pass('outside', where, syn.tcp({ sourcePort: 1 + this.#random.below(30_000), destinationPort }));
  }

  #changeBackends(): void {
    this.#setBackends(BACKENDS.filter(() => this.#random.once(2)).slice(0, 4));
  }

  #setBackends(ports: number[]): void {
    this.#backends = ports.length === 0 ? [8001] : ports;
    for (const { history } of this.#connections) history.push(`backends ${this.#backends.join()}`);
    this.#set++;
    const { db, family } = this.#cast;
    const targets = this.#backends.map((port) => ({ address: db.ip, port, number: port - 8000 }));
    balance(rig, this.#cast, targets, { id: this.#set });
    const address = family === 'IPv4' ? '0.0.0.0' : '::';
    balance(rig, this.#cast, targets, { address, port: HOST_PORT, id: this.#set });
  }

  /** Allows or denies one kind of connection. */
  #changePolicy(): void {
    const kind = this.#random.pick(KINDS);
    if (!this.#denied.delete(kind)) this.#denied.add(kind);
    for (const { history } of this.#connections)
      history.push(`${kind} ${this.#denied.has(kind) ? 'denied' : 'allowed'}`);
    const { web, db, world, partner } = this.#cast;
    const toDb = { subject: db.identity, direction: 'ingress', verdict: 'deny', protocol: 6 } as const;
    const fromWeb = { ...toDb, peer: web.identity };
    const rules: Record<Kind, Entry[]> = {
      service: BACKENDS.map((port) => ({ ...fromWeb, port })),
      direct: [{ ...fromWeb, port: 80 }],
      world: [{ ...toDb, subject: web.identity, direction: 'egress', peer: world.identity, port: 443 }],
      outside: [{ ...toDb, peer: partner.identity }],
    };
    const open = { subject: db.identity, peer: PEER_ANY, direction: 'ingress' } as const;
    const denials = [...this.#denied].flatMap((each) => rules[each]);
    rig.policy([...isolation(), open, ...denials], rig.generation + 1);
  }
}

function reportOf({ kind, history }: Connection): string {
  return `${kind}: ${history.join(', ')}`;
}

for (const [cast, way] of CASTS_ON_WAYS)
  test(
    titleOn(
      way,
      `${cast.family}: connections survive floods, forged packets and changes of backends, and denied ones stay denied`,
    ),
    needsOn(way),
    () => {
      const run = new Run(cast, way);
      for (let step = 0; step < STEPS / CASTS.length; step++) {
        try {
          run.step();
        } catch (error) {
          throw new Error(`step ${step} with WEIR_MODEL_SEED=${SEED}`, { cause: error });
        }
      }
    },
  );
