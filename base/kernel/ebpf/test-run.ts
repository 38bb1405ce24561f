/**
 * Runs a loaded BPF program on one packet that the caller supplies (BPF_PROG_TEST_RUN), without an interface.
 * Redirected packets are discarded. Tests check the programs with it. The agent also uses it to run maintenance
 * programs that no traffic triggers, such as `reclaim`.
 */
import { expect } from '../failure.ts';
import { libbpf, writePointer } from './libbpf.ts';

export interface TestRun {
  /** A frame with its Ethernet header, at least 14 bytes. */
  data: Buffer;
  /** Fields of the packet's __sk_buff. Both interfaces must exist. */
  context?: {
    mark?: number;
    priority?: number;
    ifindex?: number;
    ingressIfindex?: number;
    segmentSize?: number;
  };
  /** Number of runs, for timing. Each run starts with the packet that the previous one has changed. */
  repeat?: number;
  /**
   * Runs the program as if a network interface had computed the checksum of the packet (CHECKSUM_COMPLETE). Throws
   * KernelError EBADMSG if it is wrong afterwards. Needs Linux 6.11.
   */
  checksumComplete?: boolean;
}

export interface TestRunResult {
  /** The program's verdict. */
  retval: number;
  /** The frame after the run. */
  data: Buffer;
  mark: number;
  /** Average duration of a run. */
  durationNs: number;
}

/** struct bpf_test_run_opts */
const AT = {
  dataIn: 8,
  dataOut: 16,
  dataInSize: 24,
  dataOutSize: 28,
  contextIn: 32,
  contextOut: 40,
  contextInSize: 48,
  contextOutSize: 52,
  retval: 56,
  repeat: 60,
  duration: 64,
  flags: 68,
} as const;
const OPTIONS_SIZE = 80;
/** BPF_F_TEST_SKB_CHECKSUM_COMPLETE */
const CHECKSUM_COMPLETE = 4;
/** struct __sk_buff. The kernel returns an error if other fields are set. */
const SKB = {
  size: 192,
  mark: 8,
  priority: 32,
  ingressIfindex: 36,
  ifindex: 40,
  segments: 164,
  segmentSize: 176,
} as const;
/** Space for programs that enlarge the frame. */
const GROWTH = 512;

/** Runs a tc program. Throws KernelError EINVAL for an invalid frame. */
export function testRun(
  programFd: number,
  { data, context = {}, repeat = 1, checksumComplete = false }: TestRun,
): TestRunResult {
  // an allocation takes about as long as a run
  const memory = Buffer.alloc(2 * SKB.size + OPTIONS_SIZE + data.length + GROWTH);
  const skb = memory.subarray(0, SKB.size);
  const skbOut = memory.subarray(SKB.size, 2 * SKB.size);
  const options = memory.subarray(2 * SKB.size, 2 * SKB.size + OPTIONS_SIZE);
  const out = memory.subarray(2 * SKB.size + OPTIONS_SIZE);
  skb.writeUInt32LE(context.mark ?? 0, SKB.mark);
  skb.writeUInt32LE(context.priority ?? 0, SKB.priority);
  skb.writeUInt32LE(context.ingressIfindex ?? 0, SKB.ingressIfindex);
  skb.writeUInt32LE(context.ifindex ?? 0, SKB.ifindex);
  skb.writeUInt32LE(context.segmentSize ?? 0, SKB.segmentSize);
  skb.writeUInt32LE(context.segmentSize ? Math.ceil(data.length / context.segmentSize) : 0, SKB.segments);
  options.writeBigUInt64LE(BigInt(OPTIONS_SIZE));
  writePointer(options, data, AT.dataIn);
  writePointer(options, out, AT.dataOut);
  options.writeUInt32LE(data.length, AT.dataInSize);
  options.writeUInt32LE(out.length, AT.dataOutSize);
  writePointer(options, skb, AT.contextIn);
  writePointer(options, skbOut, AT.contextOut);
  options.writeUInt32LE(SKB.size, AT.contextInSize);
  options.writeUInt32LE(SKB.size, AT.contextOutSize);
  options.writeInt32LE(repeat, AT.repeat);
  if (checksumComplete) options.writeUInt32LE(CHECKSUM_COMPLETE, AT.flags);
  expect(libbpf().bpf_prog_test_run_opts(programFd, options), `test run of a ${data.length} byte frame`);
  return {
    retval: options.readUInt32LE(AT.retval),
    data: out.subarray(0, options.readUInt32LE(AT.dataOutSize)),
    mark: skbOut.readUInt32LE(SKB.mark),
    durationNs: options.readUInt32LE(AT.duration),
  };
}
