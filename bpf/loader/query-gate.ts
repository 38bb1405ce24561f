/** Attaches the program that keeps the DNS queries of waiting containers from Docker's server (bpf/gate.bpf.c). */
import { readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { Disposables } from '../../base/core/index.ts';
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

/**
 * Attaches the program, or replaces it without a gap. It stays when this process ends. Ports in the link group `admitted`
 * do not wait, and neither do those named in `exempt`. Throws if the kernel has no BTF, or the root cgroup is out of reach.
 */
export function attachQueryGate(bpffs: string, admitted: number, exempt: readonly string[]): void {
  requireBpffs(bpffs);
  const object = BpfObject.load(readFileSync(GATE_ELF), { name: 'weir_gate' });
  using opened = new Disposables();
  opened.use({ [Symbol.dispose]: () => object.close() });
  object.map('weir_gate_host').update(word(statSync('/proc/self/ns/net').ino), word(admitted));
  for (const name of exempt)
    object.map('weir_gate_skip').update(Buffer.concat([Buffer.from(name)], NAME_SIZE), word(0));
  const group = openCgroupRoot();
  opened.use({ [Symbol.dispose]: () => closeFd(group) });
  attachPinned(object.program('hold_queries'), group, { hook: 'ingress', pin: pinIn(bpffs) });
}

export function hasQueryGate(bpffs: string): boolean {
  return isAttached(pinIn(bpffs));
}

export function detachQueryGate(bpffs: string): void {
  unpin(pinIn(bpffs));
}
