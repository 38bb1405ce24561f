/**
 * Watches a network namespace for changes of links, addresses, routes, routing rules and settings, through rtnetlink.
 * With it, the agent reacts at once when, for example, an uplink gets another address, and need not poll.
 */
import { lastErrno, libc, onReadable } from '../ebpf/libbpf.ts';
import { closeFd } from '../ebpf/pin.ts';
import { ERRNO } from '../failure.ts';
import { decodeAttributes, readU32 } from './attribute.ts';
import { decodeLink } from './link.ts';
import { decodeMessages } from './message.ts';
import { decodeRoute } from './route.ts';
import { DATAGRAM, MSG_DONTWAIT, openSocket, type SocketOptions } from './socket.ts';

const NETCONFA_IFINDEX = 1;
/** RTMGRP_* of each kind of notification. */
const GROUPS = {
  link: 0x1,
  address: 0x10 | 0x100,
  route: 0x40 | 0x400,
  rule: 0x80 | 0x4_0000,
  /** Settings such as forwarding in net.ipv4.conf and net.ipv6.conf. */
  setting: 0x80_0000 | 0x100_0000,
} as const;
export type Change = keyof typeof GROUPS;
/** RTM_NEW… and RTM_DEL… of each kind. Settings are deleted only with a change of their link. */
const NOTIFICATIONS = new Map<number, Change>([
  [16, 'link'],
  [17, 'link'],
  [20, 'address'],
  [21, 'address'],
  [24, 'route'],
  [25, 'route'],
  [32, 'rule'],
  [33, 'rule'],
  [80, 'setting'],
]);

/**
 * Is called after changes of one kind. `links` has the names of the links that the changes belong to. It is undefined
 * unless each of these links was itself reported as changed, because only those notifications contain a name.
 */
export type OnChange = (what: Change, links: readonly string[] | undefined) => void;

/** Returns the index of the link that a notification belongs to; 0 if there is none. */
function linkOf(kind: Change, payload: Buffer): number {
  if (kind === 'route') return decodeRoute(payload)?.ifindex ?? 0;
  if (kind === 'setting') return readU32(decodeAttributes(payload.subarray(4)), NETCONFA_IFINDEX) ?? 0;
  return kind === 'rule' ? 0 : payload.readInt32LE(4);
}

/**
 * Calls `onChange` from the event loop after changes, once per kind for several changes in a row. Does not keep Node
 * alive.
 */
export function watchChanges(onChange: OnChange): Disposable {
  const groups = Object.values(GROUPS).reduce((all, group) => all | group);
  const names = new Map<number, string>();
  const changed = new Map<Change, number[]>();
  const note = (datagram: Buffer): void => {
    for (const { type, payload } of decodeMessages(datagram)) {
      const kind = NOTIFICATIONS.get(type);
      if (kind === undefined) continue;
      const index = linkOf(kind, payload);
      if (kind === 'link') names.set(index, decodeLink(payload)?.name ?? '');
      if (changed.get(kind)?.push(index) === undefined) changed.set(kind, [index]);
    }
  };
  const report = (isComplete: boolean): void => {
    // after dropped notifications, anything may have changed; the index 0 has no name, so `links` becomes undefined
    if (!isComplete) for (const kind of NOTIFICATIONS.values()) changed.set(kind, [0]);
    const all = [...changed].map(([kind, indexes]) => ({
      kind,
      links: indexes.map((index) => names.get(index) ?? ''),
    }));
    changed.clear();
    names.clear();
    for (const { kind, links } of all) onChange(kind, links.includes('') ? undefined : links);
  };
  return watchGroups({ protocol: 0, groups }, report, note);
}

/**
 * Calls `onDatagram` from the event loop for each notification, and then `onChange` once. `isComplete` is false if the
 * kernel has dropped some.
 */
export function watchGroups(
  options: SocketOptions,
  onChange: (isComplete: boolean) => void,
  onDatagram?: (datagram: Buffer) => void,
): Disposable {
  const fd = openSocket(options);
  const datagram = Buffer.allocUnsafeSlow(DATAGRAM);
  const poll = onReadable(fd, () => {
    let isComplete = true;
    for (;;) {
      const size = libc().recv(fd, datagram, datagram.length, MSG_DONTWAIT);
      if (size >= 0) onDatagram?.(datagram.subarray(0, size));
      else if (lastErrno() === -ERRNO.ENOBUFS) isComplete = false;
      else break;
    }
    onChange(isComplete);
  });
  let open = true;
  return {
    [Symbol.dispose]() {
      if (!open) return;
      open = false;
      poll[Symbol.dispose]();
      closeFd(fd);
    },
  };
}
