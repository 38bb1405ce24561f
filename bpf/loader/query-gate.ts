/** Attaches the program that keeps the DNS queries of waiting containers from Docker's server (bpf/gate.bpf.c). */
import { readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { BpfObject, closeFd, openCgroupRoot, requireBpffs, unpin } from '../../base/kernel/index.ts';
import { GATE_ELF } from '../object-files.ts';
import { attachPinned, isAttached } from './cgroup-links.ts';

const NAME_SIZE = 16;

function pinIn(bpffs: string): string {
  return join(bpffs, 'weir', 'query-gate');
}

function word(value: number): Buffer {
  return Buffer.from(Uint32Array.of(value).buffer);
}

/** Loads the program and opens the root cgroup. Throws if the kernel has no BTF, or that cgroup is out of reach. */
function openGate(opened: DisposableStack): { object: BpfObject; group: number } {
  const object = BpfObject.load(readFileSync(GATE_ELF), { name: 'weir_gate' });
  opened.use({ [Symbol.dispose]: () => object.close() });
  const group = openCgroupRoot();
  opened.use({ [Symbol.dispose]: () => closeFd(group) });
  return { object, group };
}

/** Throws if `attachQueryGate` cannot work on this host. It attaches nothing. */
export function probeQueryGate(): void {
  using opened = new DisposableStack();
  openGate(opened);
}

/**
 * Attaches the program, or replaces it without a gap. It stays when this process ends. Ports in the link group `admitted`
 * do not wait, and neither do those named in `exempt`. Throws as `probeQueryGate` does.
 */
export function attachQueryGate(bpffs: string, admitted: number, exempt: readonly string[]): void {
  requireBpffs(bpffs);
  using opened = new DisposableStack();
  const { object, group } = openGate(opened);
  object.map('weir_gate_host').update(word(statSync('/proc/self/ns/net').ino), word(admitted));
  for (const name of exempt)
    object.map('weir_gate_skip').update(Buffer.concat([Buffer.from(name)], NAME_SIZE), word(0));
  attachPinned(object.program('hold_queries'), group, { hook: 'ingress', pin: pinIn(bpffs) });
}

export function hasQueryGate(bpffs: string): boolean {
  return isAttached(pinIn(bpffs));
}

export function detachQueryGate(bpffs: string): void {
  unpin(pinIn(bpffs));
}
