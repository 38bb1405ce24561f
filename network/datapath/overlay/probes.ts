/**
 * `weir health`, and the decision whether another host's containers get traffic, depend on whether packets of
 * containers really reach that host. This file sends the probes that test it, and reads the replies, which also give
 * the latency and show whether a packet size passes.
 *
 * The probes take the same path as the packets of containers. The other host's BPF programs answer them, also while no
 * agent runs there (bpf/lib/overlay/health.h). This host's programs pass the replies to the agent through a ring
 * buffer.
 */
import { randomInt } from 'node:crypto';
import { addressBytes } from '../../../base/core/index.ts';
import { decodeHealthProbe, encodeHealthProbe, HealthKind, healthProbeSize } from '../../../bpf/index.ts';
import type { Maps } from '../../../bpf/index.ts';
import { PacketSocket, RingBuffer } from '../../../base/kernel/index.ts';

/** Bytes of the Ethernet and the IPv4 header. */
const HEADERS = 34;
/** The source and destination of every probe: the dummy address of RFC 7600. */
const DUMMY_ADDRESS = addressBytes('192.0.0.8').subarray(12);

interface Request {
  address: string;
  /** The size of the IP packet; 0 for the smallest possible one. */
  size: number;
  /** A secret that the reply repeats, and that a forged reply lacks. */
  token: bigint;
  /** Whether the probe also makes the receiver's agent probe all hosts. */
  isAlert: boolean;
}

interface Reply {
  address: string;
  size: number;
  token: bigint;
  latencyMs: number;
  /** The other host's `Probes.boot`, which changes when it reboots. */
  boot: number;
  /** The time since the other host's agent has last sent a probe. */
  idleSeconds: number;
}

export class Probes implements Disposable {
  /** Random number that changes when this host reboots, but not when the agent restarts. */
  readonly boot: number;
  readonly #maps: Pick<Maps, 'config'>;
  readonly #ring: RingBuffer;
  readonly #frame = emptyFrame();
  #socket: PacketSocket | undefined;

  constructor(maps: Pick<Maps, 'config' | 'health' | 'probes'>) {
    this.#maps = maps;
    const known = maps.health.get(0)?.boot;
    this.boot = known || randomInt(1, 2 ** 32);
    if (this.boot !== known) maps.health.set(0, { boot: this.boot, probed: 0n });
    this.#ring = new RingBuffer(maps.probes);
  }

  /** Sends a probe. Throws KernelError if the VXLAN device is missing or down. */
  send({ address: host, size, token, isAlert }: Request): void {
    const kind = isAlert ? HealthKind.HEALTH_ALERT : HealthKind.HEALTH_REQUEST;
    encodeHealthProbe({ host, token, size, kind, time: 0n, boot: 0, idle: 0 }, this.#frame, HEADERS);
    this.#socket ??= new PacketSocket(this.#maps.config.get(0)?.overlay ?? 0);
    try {
      this.#socket.send(this.#frame);
    } catch (error) {
      this.#closeSocket(); // The device may have been recreated by the next call.
      throw error;
    }
  }

  /** Reports the replies since the last call. Returns whether an alert has arrived. */
  receive(onReply: (reply: Reply) => void): boolean {
    let isAlerted = false;
    this.#ring.consume((bytes) => {
      const { host: address, kind, size, token, time, boot, idle: idleSeconds } = decodeHealthProbe(bytes);
      if (kind === HealthKind.HEALTH_ALERT) isAlerted = true;
      else onReply({ address, size, token, latencyMs: Number(time) / 1e6, boot, idleSeconds });
    });
    return isAlerted;
  }

  [Symbol.dispose](): void {
    this.#closeSocket();
    this.#ring.close();
  }

  #closeSocket(): void {
    this.#socket?.[Symbol.dispose]();
    this.#socket = undefined;
  }
}

/** Returns a frame with the fields by which the datapath recognizes a probe. The datapath fills in the others. */
function emptyFrame(): Buffer {
  const frame = Buffer.alloc(HEADERS + healthProbeSize);
  frame.write('020000000001020000000002080045', 'hex'); // MAC addresses, IPv4
  frame.set([255, 253], 22); // TTL, protocol
  frame.set([...DUMMY_ADDRESS, ...DUMMY_ADDRESS], 26);
  return frame;
}
