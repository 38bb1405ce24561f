/**
 * Attaches BPF programs to network interfaces, so that they see each packet, and replaces or detaches them. The
 * programs must stay attached while weir's agent restarts, and the kernel has two mechanisms for that. Programs with
 * SEC("tc") support both.
 *
 * With tcx (Linux 6.6), as with XDP, the attachment is a BPF link, which ends when its last descriptor is closed.
 * Traffic then passes unfiltered, so the caller must pin the link in the BPF file system. On older kernels, the program
 * is a tc filter of the clsact qdisc, which stays until it is removed.
 */
import { ERRNO, expect } from '../failure.ts';
import { encodeBpfFilter, NEW_FILTER } from '../netlink/filter.ts';
import { FLAG } from '../netlink/message.ts';
import { NetlinkSocket } from '../netlink/socket.ts';
import { callAsync, deviceTitle, libbpf } from './libbpf.ts';
import { closeFd, openPinnedLink } from './pin.ts';

/** Direction from the host's point of view: packets from a container are ingress on its host-side veth. */
export type Direction = 'ingress' | 'egress';

/** enum bpf_attach_type since Linux 6.6. libbpf 1.1 does not define these values, but passes them to the kernel. */
const TCX = { ingress: 46, egress: 47 } as const;

function tcxAction(ifindex: number, direction: Direction): string {
  return `attach program to ${direction} of ${deviceTitle(ifindex)}`;
}

/**
 * Attaches a program and returns the link's descriptor. Blocks for about 12 ms (RCU); use `attachTcxAsync` in the
 * running agent.
 */
export function attachTcx(programFd: number, ifindex: number, direction: Direction): number {
  const fd = libbpf().bpf_link_create(programFd, ifindex, TCX[direction], null);
  return expect(fd, tcxAction(ifindex, direction));
}

/** Runs `attachTcx` on a worker thread. `ifindex` refers to the network namespace of the process. */
export async function attachTcxAsync(
  programFd: number,
  ifindex: number,
  direction: Direction,
): Promise<number> {
  const fd = await callAsync(libbpf().bpf_link_create, programFd, ifindex, TCX[direction], null);
  return expect(fd, tcxAction(ifindex, direction));
}

/** The flag BPF_F_BEFORE. Without a reference program, it attaches before all others. */
const BEFORE_ALL = 8;
const XDP = { attachType: 37, driverMode: 4 } as const;

function linkOptions(flags: number): Buffer {
  const options = Buffer.alloc(16); // struct bpf_link_create_opts: size, flags
  options.writeBigUInt64LE(16n);
  options.writeUInt32LE(flags, 8);
  return options;
}

/** Like `attachTcxAsync`, but the program runs before those that the interface has. */
export async function attachTcxInFront(
  programFd: number,
  ifindex: number,
  direction: Direction = 'ingress',
): Promise<number> {
  const options = linkOptions(BEFORE_ALL);
  const fd = await callAsync(libbpf().bpf_link_create, programFd, ifindex, TCX[direction], options);
  return expect(fd, tcxAction(ifindex, direction));
}

/**
 * Attaches an XDP program in native mode, and returns the link's descriptor. Throws EOPNOTSUPP if the driver has no XDP,
 * and EBUSY or EEXIST if the interface has another program.
 */
export async function attachXdp(programFd: number, ifindex: number): Promise<number> {
  const options = linkOptions(XDP.driverMode);
  const fd = await callAsync(libbpf().bpf_link_create, programFd, ifindex, XDP.attachType, options);
  return expect(fd, 'attach an XDP program');
}

/** Replaces the program of a link atomically. Throws ENOLINK if the interface was deleted. */
export function updateLink(linkFd: number, programFd: number): void {
  expect(libbpf().bpf_link_update(linkFd, programFd, null), 'replace the program of a link');
}

export interface LinkTarget {
  /** 0 if the interface was deleted. */
  ifindex: number;
  programId: number;
}

/** Returns the interface and program of a tcx or XDP link. */
export function linkTarget(linkFd: number): LinkTarget {
  const info = Buffer.alloc(64); // struct bpf_link_info: type, id, prog_id, pad; tcx: ifindex, attach type
  const size = Buffer.alloc(4);
  size.writeUInt32LE(info.length);
  expect(libbpf().bpf_obj_get_info_by_fd(linkFd, info, size), 'read a link');
  return { ifindex: info.readUInt32LE(16), programId: info.readUInt32LE(8) };
}

/** Returns the interface of a pinned link: 0 if the interface was deleted, and undefined if there is no pin. */
export function pinnedTarget(path: string): number | undefined {
  const link = openPinnedLink(path);
  if (link === undefined) return undefined;
  try {
    return linkTarget(link).ifindex;
  } finally {
    closeFd(link);
  }
}

/** Receives the result of `hasTcxProgram`: the number of programs, and their ids. A hook has at most 63. */
const query = { count: Buffer.alloc(4), ids: Buffer.alloc(4 * 64) };

/** Whether the program with an id is attached to an interface with tcx. False if the kernel cannot tell. */
export function hasTcxProgram(id: number, ifindex: number, direction: Direction): boolean {
  const { count, ids } = query;
  count.writeUInt32LE(ids.length / 4);
  if (libbpf().bpf_prog_query(ifindex, TCX[direction], 0, null, ids, count) < 0) return false;
  for (let at = 0; at < count.readUInt32LE(); at++) if (ids.readUInt32LE(4 * at) === id) return true;
  return false;
}

/** Returns the kernel's id of a loaded program. */
export function programId(programFd: number): number {
  const info = Buffer.alloc(8); // struct bpf_prog_info: type, id, …
  const size = Buffer.alloc(4);
  size.writeUInt32LE(info.length);
  expect(libbpf().bpf_obj_get_info_by_fd(programFd, info, size), 'read a program');
  return info.readUInt32LE(4);
}

/**
 * Detaches a link, also if it is pinned, and closes the descriptor. Does nothing else if the interface was deleted.
 */
export async function detachLink(linkFd: number): Promise<void> {
  const result = await callAsync(libbpf().bpf_link_detach, linkFd);
  closeFd(linkFd);
  if (result !== -ERRNO.ENOLINK) expect(result, 'detach a link');
}

const CLSACT = { ingress: 1, egress: 2 } as const; // enum bpf_tc_attach_point
const BPF_TC_F_REPLACE = 1;
/**
 * Handles of weir's filters, "we" in ASCII, which other software is unlikely to use. With priority 1 they run before most
 * other filters. Among filters of equal priority the newest runs first, so `renewFront` keeps `front` before weir's other
 * filters. `first` and `second` are for two programs on the same hook, and `spare` is the temporary copy in `renewFront`.
 */
const HANDLE = { first: 0x7765, second: 0x7766, front: 0x7767, spare: 0x7768 } as const;
const PRIORITY = 1;

export type FilterPosition = keyof typeof HANDLE;

function clsactHook(ifindex: number, direction: Direction): Buffer {
  const hook = Buffer.alloc(24); // struct bpf_tc_hook: size, ifindex, attach_point, parent
  hook.writeBigUInt64LE(24n);
  hook.writeInt32LE(ifindex, 8);
  hook.writeInt32LE(CLSACT[direction], 12);
  return hook;
}

function clsactPosition(position: FilterPosition, programFd = 0, flags = 0): Buffer {
  const options = Buffer.alloc(32); // struct bpf_tc_opts: size, prog_fd, flags, prog_id, handle, priority
  options.writeBigUInt64LE(32n);
  options.writeInt32LE(programFd, 8);
  options.writeUInt32LE(flags, 12);
  options.writeUInt32LE(HANDLE[position], 20);
  options.writeUInt32LE(PRIORITY, 24);
  return options;
}

/**
 * Attaches a program as a clsact filter, or replaces weir's existing filter atomically. It stays attached when the
 * process ends.
 */
export function attachClsact(
  programFd: number,
  ifindex: number,
  direction: Direction,
  position: FilterPosition = 'first',
): void {
  const hook = createClsact(ifindex, direction);
  const attached = libbpf().bpf_tc_attach(hook, clsactPosition(position, programFd, BPF_TC_F_REPLACE));
  if (attached < 0) expect(attached, tcxAction(ifindex, direction));
  if (position === 'first' || position === 'second') renewFront(ifindex, direction);
}

/**
 * Like `attachClsact` for both directions, with a number of 16 bits that the programs read in `tc_classid`. libbpf cannot
 * set it.
 */
export function attachClsactWithClass(
  programs: Record<Direction, number>,
  ifindex: number,
  classId: number,
): void {
  createClsact(ifindex, 'ingress');
  const socket = new NetlinkSocket();
  try {
    for (const direction of ['egress', 'ingress'] as const) {
      const place = { ifindex, direction, handle: HANDLE.first, priority: PRIORITY };
      const body = encodeBpfFilter({ ...place, classId, program: programs[direction] });
      socket.request({
        type: NEW_FILTER,
        flags: FLAG.create | FLAG.replace,
        body,
        action: tcxAction(ifindex, direction),
      });
    }
  } finally {
    socket.close();
  }
}

/** Creates the qdisc unless it exists, and returns the hook. */
function createClsact(ifindex: number, direction: Direction): Buffer {
  const hook = clsactHook(ifindex, direction);
  const created = libbpf().bpf_tc_hook_create(hook);
  if (created < 0 && created !== -ERRNO.EEXIST)
    expect(created, `create a clsact qdisc on ${deviceTitle(ifindex)}`);
  return hook;
}

/**
 * Attaches the filter `front` again, if it exists, so that it is the newest and runs first. A copy filters packets
 * meanwhile.
 */
function renewFront(ifindex: number, direction: Direction): void {
  const found = clsactPosition('front');
  if (libbpf().bpf_tc_query(clsactHook(ifindex, direction), found) < 0) return;
  // offset 16 is `prog_id`, which the query has filled in
  const program = expect(libbpf().bpf_prog_get_fd_by_id(found.readUInt32LE(16)), 'open a tc filter');
  try {
    attachClsact(program, ifindex, direction, 'spare');
    detachClsact(ifindex, direction, 'front');
    attachClsact(program, ifindex, direction, 'front');
    detachClsact(ifindex, direction, 'spare');
  } finally {
    closeFd(program);
  }
}

/** Whether an interface has weir's filter. */
export function hasClsact(
  ifindex: number,
  direction: Direction,
  position: FilterPosition = 'first',
): boolean {
  return libbpf().bpf_tc_query(clsactHook(ifindex, direction), clsactPosition(position)) >= 0;
}

/** Removes weir's filter if there is one. The qdisc stays, because other software may use it. */
export function detachClsact(
  ifindex: number,
  direction: Direction,
  position: FilterPosition = 'first',
): void {
  const result = libbpf().bpf_tc_detach(clsactHook(ifindex, direction), clsactPosition(position));
  if (result === -ERRNO.ENOENT || result === -ERRNO.EINVAL || result === -ERRNO.ENODEV) return;
  expect(result, `detach program from ${direction} of ${deviceTitle(ifindex)}`);
}

/** Removes all filters of weir from an interface. */
export function detachAllClsact(ifindex: number): void {
  for (const position of ['first', 'second', 'front', 'spare'] as const)
    for (const direction of ['ingress', 'egress'] as const) detachClsact(ifindex, direction, position);
}
