/**
 * Encodes the netlink request that attaches a BPF program to a device as a tc filter of the clsact qdisc, as `tc filter
 * add … bpf direct-action` does (struct tcmsg, TCA_* and TCA_BPF_*). libbpf can attach filters too, but cannot set
 * `classId`, a number that the program then reads in `tc_classid`. ebpf/attach.ts sends the request.
 */
import { nested, text, u32 } from './attribute.ts';

export const NEW_FILTER = 44;
const PARENT = { ingress: 0xffff_fff2, egress: 0xffff_fff3 } as const;
/** ETH_P_ALL in network byte order. */
const ALL_PROTOCOLS = 0x0300;
const TCA = { kind: 1, options: 2 } as const;
const TCA_BPF = { classId: 3, program: 6, name: 7, flags: 8 } as const;
/** The result of the program is the tc action. */
const DIRECT_ACTION = 1;

export interface BpfFilter {
  ifindex: number;
  direction: keyof typeof PARENT;
  handle: number;
  priority: number;
  classId: number;
  /** The descriptor of the program. */
  program: number;
}

export function encodeBpfFilter({
  ifindex,
  direction,
  handle,
  priority,
  classId,
  program,
}: BpfFilter): Buffer {
  const header = Buffer.alloc(20);
  header.writeInt32LE(ifindex, 4);
  header.writeUInt32LE(handle, 8);
  header.writeUInt32LE(PARENT[direction], 12);
  header.writeUInt16LE(ALL_PROTOCOLS, 16);
  header.writeUInt16LE(priority, 18);
  const options = [
    u32(TCA_BPF.classId, classId),
    u32(TCA_BPF.program, program),
    text(TCA_BPF.name, 'weir'),
    u32(TCA_BPF.flags, DIRECT_ACTION),
  ];
  return Buffer.concat([header, text(TCA.kind, 'bpf'), nested(TCA.options, ...options)]);
}
