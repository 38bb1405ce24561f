/**
 * Reads the packets that firewall rules log to a group of NFLOG, netfilter's channel for sending copies of packets to a
 * process. The host firewall logs the packets that it denies there, and the agent makes flows of them.
 */
import { bytes, decodeAttributes, readText, u32be, u8 } from '../netlink/attribute.ts';
import type { Message } from '../netlink/message.ts';
import { NetlinkSocket } from '../netlink/socket.ts';
import { closeSoon } from './late-closing.ts';
import { NETFILTER } from './nftables.ts';

const MESSAGE = { packet: 4 << 8, configure: (4 << 8) | 1 } as const; // NFNL_SUBSYS_ULOG
const SETTING = { command: 1, mode: 2, timeout: 4 } as const;
const [BIND, UNBIND] = [1, 2];
const COPY_PACKET = 2;
const PACKET = { input: 4, content: 9, prefix: 10 } as const;
const HEADER = 4; // struct nfgenmsg: family, version, group
/** Enough for the headers of IP and TCP, also with options and usual extension headers. */
const COPIED_BYTES = 160;
/** The kernel collects packets for this time, so that a flood causes few calls. */
const DELAY_CENTISECONDS = 5;

export interface LoggedPacket {
  /** The text of the rule's statement `log`. */
  prefix: string;
  /** The device at which it has arrived; 0 if there is none. */
  ifindex: number;
  /** The first bytes, from the IP header on. They are valid only during the call. */
  start: Buffer;
}

function decodePacket({ payload }: Message): LoggedPacket {
  const found = decodeAttributes(payload.subarray(HEADER));
  return {
    prefix: readText(found, PACKET.prefix) ?? '',
    ifindex: found.get(PACKET.input)?.readUInt32BE() ?? 0,
    start: found.get(PACKET.content) ?? Buffer.alloc(0),
  };
}

function bind(socket: NetlinkSocket, group: number): void {
  const body = Buffer.concat([
    Buffer.of(0, 0, group >> 8, group),
    u8(SETTING.command, BIND),
    bytes(SETTING.mode, Buffer.of(0, 0, 0, COPIED_BYTES, COPY_PACKET, 0)),
    u32be(SETTING.timeout, DELAY_CENTISECONDS),
  ]);
  socket.request({ type: MESSAGE.configure, body, action: `listen to the NFLOG group ${group}` });
}

/**
 * Calls `onPackets` from the event loop, until disposed. Packets that are not read in time are lost. Throws KernelError,
 * with EPERM if another socket has the group. Does not keep Node alive.
 */
export function readPacketLog(group: number, onPackets: (packets: LoggedPacket[]) => void): Disposable {
  const socket = new NetlinkSocket(NETFILTER.protocol);
  try {
    bind(socket, group);
  } catch (error) {
    socket.close();
    throw error;
  }
  const listening = socket.listen((messages) =>
    onPackets(messages.filter(({ type }) => type === MESSAGE.packet).map(decodePacket)),
  );
  return {
    [Symbol.dispose]() {
      listening[Symbol.dispose]();
      // the socket may stay open for a while, but the next reader needs the group
      const body = Buffer.concat([Buffer.of(0, 0, group >> 8, group), u8(SETTING.command, UNBIND)]);
      try {
        socket.request({ type: MESSAGE.configure, body, action: `leave the NFLOG group ${group}` });
      } finally {
        closeSoon(socket);
      }
    },
  };
}
