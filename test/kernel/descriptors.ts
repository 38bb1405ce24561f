import assert from 'node:assert/strict';
import { readdirSync, readlinkSync } from 'node:fs';

function countDescriptors(): number {
  return readdirSync('/proc/self/fd').filter((fd) => {
    try {
      return /^anon_inode:bpf|^\/sys\/fs\/cgroup/.test(readlinkSync(`/proc/self/fd/${fd}`));
    } catch {
      return false; // the descriptor of the listing
    }
  }).length;
}

/** Fails at its disposal if the process has more open maps, programs and links than now. They would outlive their pins. */
export function leakCheck(): Disposable {
  const before = countDescriptors();
  return { [Symbol.dispose]: () => assert.ok(countDescriptors() <= before, 'BPF objects are left open') };
}
