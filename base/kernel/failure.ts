/**
 * The errors that base/kernel throws when a call into the kernel fails. Each names the operation and the errno, such as
 * "ENODEV", so that callers can handle the errnos that they expect.
 */
import { constants } from 'node:os';
import { getSystemErrorMap } from 'node:util';
import { HostError } from '../core/index.ts';
import type { WeirErrorOptions } from '../core/index.ts';

/** A cache, because Node builds this map anew at each call. */
let errorTexts: ReturnType<typeof getSystemErrorMap> | undefined;

/** Internal errno of the kernel for "not supported". libc does not define it, but bpf(2) returns it. */
export const ENOTSUPP = 524;

const NAMES = new Map<number, string>(Object.entries(constants.errno).map(([name, code]) => [code, name]));
NAMES.set(ENOTSUPP, 'ENOTSUPP');

/** Errno numbers by name, positive, as in `ERRNO.ENOENT`. */
export const ERRNO = constants.errno;

/** Returns the name of an errno, such as "ENODEV" for 19 or -19. */
export function errnoName(code: number): string {
  return NAMES.get(Math.abs(code)) ?? `errno ${Math.abs(code)}`;
}

/** A kernel call failed. `errno` is the name of the error, such as "ENODEV". */
export class KernelError extends HostError {
  readonly errno: string;
  readonly #parts: { operation: string; code: number; detail: string | undefined };

  /**
   * @error KERNEL_REFUSED The kernel has refused a system call. The message says what weir tried to do, and has the
   * kernel's error, such as `EPERM`.
   */
  constructor(
    operation: string,
    code: number,
    detail?: string,
    { kind = 'KERNEL_REFUSED', ...options }: WeirErrorOptions & { kind?: string } = {},
  ) {
    const name = errnoName(code);
    const text = detail || ((errorTexts ??= getSystemErrorMap()).get(-Math.abs(code))?.[1] ?? '');
    super(kind, `${operation}: ${name}${text && ` (${text})`}`, options);
    this.errno = name;
    this.#parts = { operation, code, detail };
  }

  /** What has failed, such as "set MTU 7 of link 3". */
  get operation(): string {
    return this.#parts.operation;
  }

  /** Returns a KERNEL_REFUSED error with the same errno and detail, and another description of the operation. */
  withOperation(operation: string): KernelError {
    return new KernelError(operation, this.#parts.code, this.#parts.detail);
  }
}

/** A BPF map has no space for another entry. */
export class MapFullError extends KernelError {
  readonly map: string;
  readonly size: number;

  /**
   * @error MAP_FULL A BPF map, one of weir's tables in the kernel, is [full](limits.md), so the request has changed
   * nothing. The message names the map. Enlarge it with a setting such as `bpf-map-size: ipcache=131072`, and restart
   * the agent; connections stay open. If you set a size that is too small for what the agent has stored, it uses a
   * larger one, which `weir status` shows.
   */
  constructor(map: string, size: number, code: number) {
    super(`update map ${map}`, code, `all ${size} entries are in use`, {
      kind: 'MAP_FULL',
      hint: `start the agent with a larger --bpf-map-size ${map.replace(/^weir_/, '')}=…`,
    });
    this.map = map;
    this.size = size;
  }
}

/** Returns `result`, or throws KernelError if it is a negative errno. */
export function expect(result: number, operation: string): number {
  if (result < 0) throw new KernelError(operation, result);
  return result;
}
