/** Packets that BPF_PROG_TEST_RUN cannot make: from a device without Ethernet headers, and from the VXLAN device. */
import { execFileSync } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import type { Event } from '../../bpf/index.ts';
import { until } from '../lab/run.ts';
import { is6, Packet } from '../support/packet.ts';
import type { Rig } from './rig.ts';

const SOURCE = fileURLToPath(new URL('../../../test/packets/tun-write.c', import.meta.url));
const ETHERNET = 14;
const GRE = 47;
const VXLAN_PORT = 8472;

function ip(words: string): void {
  execFileSync('ip', words.split(' '));
}

function endOf(number: number, isIpv6: boolean): string {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(number);
  return isIpv6 ? `fd77:6569::${bytes.toString('hex', 0, 2)}:${bytes.toString('hex', 2)}` : bytes.join('.');
}

/**
 * Returns a frame with the headers that it has inside WireGuard. `from` and `to` are the numbers of both keys. `receiver` is
 * the identity that a host of another cluster expects at the destination; version 0.2.0 sends none.
 */
export function inWireguard(
  frame: Buffer,
  {
    from,
    to,
    identity,
    receiver,
  }: { from: number; to: number; identity: number; receiver?: number | undefined },
): Buffer {
  const isIpv6 = frame.readUInt16BE(12) === 0x86dd;
  const gre = Buffer.from([0x20, 0, ...frame.subarray(12, ETHERNET), 0, 0, 0, 0]);
  gre.writeUInt32BE(identity, 4);
  const ends = { source: endOf(from, isIpv6), destination: endOf(to, isIpv6), protocol: GRE };
  const outer = new Packet()
    .ethernet({ source: '02:00:00:00:00:01', destination: '02:00:00:00:00:02' })
    .ip(isIpv6 ? ends : { ...ends, dontFragment: true, id: 0 })
    .payload(Buffer.concat([gre, frame.subarray(ETHERNET)]));
  const packet = outer.bytes().subarray(ETHERNET);
  if (receiver !== undefined) tag(packet, isIpv6, receiver);
  return Buffer.concat([frame.subarray(0, ETHERNET), packet]);
}

function tag(header: Buffer, isIpv6: boolean, identity: number): void {
  header[isIpv6 ? 3 : 1] = (1 + ((identity >> 8) % 63)) << 2;
  header[isIpv6 ? 7 : 8] = identity & 0xff;
  if (isIpv6) return;
  header.writeUInt16BE(0, 10);
  let sum = 0;
  for (let at = 0; at < 20; at += 2) sum += header.readUInt16BE(at);
  header.writeUInt16BE(0xffff - (sum % 0xffff), 10);
}

export class RealArrivals {
  readonly #rig: Rig;
  readonly #folder = temporaryFolder();
  readonly #program = join(this.#folder, 'tun-write');

  constructor(rig: Rig) {
    this.#rig = rig;
  }

  /** Creates the device `vxlan`, and TUN devices with the program of a WireGuard device. */
  async open(tunnels: readonly string[]): Promise<void> {
    execFileSync('gcc', ['-o', this.#program, SOURCE]);
    ip('link set lo up');
    ip(`link add vxlan up type vxlan external dstport ${VXLAN_PORT}`);
    await this.#rig.attach('from_overlay', 'vxlan');
    for (const name of tunnels) {
      ip(`tuntap add ${name} mode tun`);
      ip(`link set ${name} up`);
      await this.#rig.attach('from_wireguard', name);
    }
  }

  /** Makes a frame arrive without its Ethernet header. Returns its events. */
  fromTunnel(device: string, frame: Buffer): Event[] {
    this.#rig.events();
    execFileSync(this.#program, [device], { input: frame.subarray(ETHERNET) });
    return this.#rig.events();
  }

  /** Sends a frame to the VXLAN device, from this outer address. Waits for its events. */
  async fromVxlan(sender: string, identity: number, frame: Buffer): Promise<Event[]> {
    ip(`address replace ${sender} dev lo`);
    const header = Buffer.from([8, 0, 0, 0, 0, 0, 0, 0]);
    header.writeUIntBE(identity, 4, 3);
    await using socket = createSocket(is6(sender) ? 'udp6' : 'udp4');
    await once(socket.bind(0, sender), 'listening');
    this.#rig.events();
    socket.send([header, frame], VXLAN_PORT, sender);
    return await until('the packet has an event', async () => {
      const events = this.#rig.events();
      return events.length > 0 && events;
    });
  }
}
