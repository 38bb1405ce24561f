/** Runs an XDP program on a frame. `testRun` cannot, because it always passes the context of a tc program. */
// past the index: only tests run XDP programs on single frames
import assert from 'node:assert/strict';
import { libbpf, writePointer } from '../../base/kernel/ebpf/libbpf.ts';

/** Offsets in struct bpf_test_run_opts. */
const AT = { dataIn: 8, dataInSize: 24, retval: 56, end: 80 } as const;

export function runXdp(program: number, { data }: { data: Buffer }): { retval: number } {
  const options = Buffer.alloc(AT.end);
  options.writeBigUInt64LE(BigInt(AT.end));
  writePointer(options, data, AT.dataIn);
  options.writeUInt32LE(data.length, AT.dataInSize);
  assert.equal(libbpf().bpf_prog_test_run_opts(program, options), 0);
  return { retval: options.readUInt32LE(AT.retval) };
}
