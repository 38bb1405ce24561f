/** The probes that the instrumented copy calls, as source code for JavaScript and C. site.ts explains them. */
import { BpfMap } from '../../base/kernel/index.ts';

export const PROBE = 'FAULT_PROBE';

/**
 * The descriptor of the BPF map in which the C probes note their outcomes. A map that the programs declared would show in the
 * tests of layouts and migrations. So the instructions name a descriptor, and the loading process opens the map under that
 * number.
 */
const MAP_FD = 900;

export interface ProbeFiles {
  /** Has the active outcome, or "record". Agents and proxies do not inherit the environment of a test, but they see files. */
  state: string;
  /** The JavaScript probes append the outcomes that they reach. */
  reached: string;
  /** The pin of the BPF map, which has one byte for each outcome. */
  map: string;
}

/** What the JavaScript probe exports, for processes that run several faults or files. */
export interface Probe {
  control: { active: number; noted: Uint8Array; onOutcome: ((outcome: number) => void) | undefined };
}

/** Returns the outcomes that the C probes have noted in the pinned map, and clears them. */
export function takeOutcomes(pin: string): number[] {
  const map = BpfMap.openPinned(pin)!;
  const key = Buffer.alloc(4);
  const value = map.lookup(key)!;
  const outcomes = [...value.keys()].filter((outcome) => value[outcome] !== 0);
  map.update(key, Buffer.alloc(value.length));
  map.close();
  return outcomes;
}

export function javaScriptProbe(files: ProbeFiles, outcomeCount: number): string {
  return `
import { appendFileSync, readFileSync } from 'node:fs';
let state = '';
try { state = readFileSync(${JSON.stringify(files.state)}, 'utf8'); } catch {}
export const isRecording = state === 'record';
const noted = new Uint8Array(${outcomeCount});
export const control = { active: Number.parseInt(state, 10), noted, onOutcome: undefined };
export function ${PROBE}(first, value) {
  const outcome = value ? first + 1 : first;
  if (isRecording && noted[outcome] === 0) {
    noted[outcome] = 1;
    try { appendFileSync(${JSON.stringify(files.reached)}, outcome + '\\n'); } catch {}
  }
  control.onOutcome?.(outcome);
  return outcome === control.active ? !value : value;
}`;
}

/** Is appended to the module of `BpfObject`, which imports `libc` and `openPinned`. */
export function mapOpener(files: ProbeFiles, probeModule: string): string {
  const F_DUPFD_CLOEXEC = 1030;
  return `
import { isRecording as isRecordingFaults } from ${JSON.stringify(probeModule)};
try {
  if (isRecordingFaults) libc().fcntl(openPinned(${JSON.stringify(files.map)}, 'map'), ${F_DUPFD_CLOEXEC}, ${MAP_FD});
} catch {}`;
}

/**
 * Notes an outcome in assembly, without a helper or the stack. A branch in C, or a volatile `asm`, would let clang rearrange the code around it in ways
 * that the verifier refuses. The instructions that clang's assembler lacks are numbers.
 */
const NOTE = [
  `".long 0x2118, ${MAP_FD}, 0, " #first ";"`, // r1 = the address of the first outcome in the map (BPF_PSEUDO_MAP_VALUE)
  '"if %0 == 0 goto +1; r1 += 1;"',
  '".long 0x172, 1"', // *(u8 *)r1 = 1
].join(' ');

export const RECORDING_C_PROBE = `#define ${PROBE}(first, value) \\
  ({ long probed = !!(value); asm(${NOTE} : "+r"(probed) :: "r1"); probed; })\n`;

/** A program has one fault compiled in, so that the compiler and the verifier treat it like a real mistake. */
export function faultyCProbe(outcome: number): string {
  return `#define ${PROBE}(first, value) ((value), ${outcome % 2 === 0 ? 1 : 0})\n`;
}
