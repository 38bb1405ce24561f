/** Loads the programs for the loopback devices of containers (bpf/resolver.bpf.c). */
import { readFileSync } from 'node:fs';
import { BpfObject } from '../../base/kernel/index.ts';
import type { Maps } from '../maps/maps.ts';
import { RESOLVER_ELF } from '../object-files.ts';

/** Nothing is pinned: a filter keeps its program until the next agent replaces it. Throws KernelError. */
export function loadResolver({ answers, metrics, unanswered }: Maps): BpfObject {
  const sharedMaps = { weir_answers: answers, weir_metrics: metrics.map, weir_unanswered: unanswered };
  return BpfObject.load(readFileSync(RESOLVER_ELF), { name: 'weir_resolver', sharedMaps });
}
