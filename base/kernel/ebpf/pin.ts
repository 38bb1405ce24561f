/**
 * Creates, opens and removes pins. A pin is a file in the BPF file system (bpffs) that keeps a map, program or link in
 * the kernel after its process has ended. Pins let the datapath keep working while the agent restarts.
 */
import { closeSync, existsSync, mkdirSync, readlinkSync, rmSync } from 'node:fs';
import { dirname } from 'node:path';
import { HostError } from '../../core/index.ts';
import { ERRNO, expect } from '../failure.ts';
import { libbpf } from './libbpf.ts';

export type PinnedKind = 'map' | 'program' | 'link';

const INODE: Record<PinnedKind, string> = { map: 'bpf-map', program: 'bpf-prog', link: 'bpf-link' };

/**
 * Creates a folder and its parents. Node's recursive mkdir loops forever if a file system returns ENOENT (procfs).
 */
export function makeFolders(path: string): void {
  if (existsSync(path)) return;
  makeFolders(dirname(path));
  mkdirSync(path);
}

/**
 * Pins an object and creates missing parent folders. Throws EEXIST if the path exists, and EPERM for names with a
 * dot.
 */
export function pinObject(fd: number, path: string): void {
  makeFolders(dirname(path));
  expect(libbpf().bpf_obj_pin(fd, path), `pin ${path}`);
}

/**
 * Opens a pinned object. Returns undefined if there is no pin. Throws HostError if it is of another kind.
 * @error PIN_OF_ANOTHER_KIND weir keeps its BPF maps, programs and links as files (pins) in the BPF file system. One of
 * these files is of the wrong kind, such as a program where weir expects a map. Remove the file that the message names.
 */
export function openPinned(path: string, kind: PinnedKind): number | undefined {
  const fd = libbpf().bpf_obj_get(path);
  if (fd === -ERRNO.ENOENT) return undefined;
  expect(fd, `open pinned ${kind} ${path}`);
  const inode = readlinkSync(`/proc/self/fd/${fd}`);
  if (inode.replaceAll('_', '-').includes(INODE[kind])) return fd; // older kernels call it bpf_link
  closeSync(fd);
  const hint = 'remove the file, or start the agent with another --bpffs';
  throw new HostError('PIN_OF_ANOTHER_KIND', `${path} is a pin of ${inode}, not of a ${kind}`, { hint });
}

export function openPinnedProgram(path: string): number | undefined {
  return openPinned(path, 'program');
}

export function openPinnedLink(path: string): number | undefined {
  return openPinned(path, 'link');
}

/** Removes a pin if it exists. The object stays loaded while a descriptor or an attachment refers to it. */
export function unpin(path: string): void {
  rmSync(path, { force: true });
}

export function closeFd(fd: number): void {
  closeSync(fd);
}
