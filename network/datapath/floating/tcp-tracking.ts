/**
 * When a service's floating address moves to this host, the open TCP connections of its clients arrive here in
 * mid-stream. netfilter's conntrack has not seen their start, and by default may treat their segments as invalid, so
 * that they stall. This file sets the sysctl that prevents this, undoes that when it is no longer needed, and warns if
 * a needed sysctl is off.
 */
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ensureSysctl, readSysctl, writeSysctl } from '../../../base/kernel/index.ts';

/** Without this setting, conntrack treats segments as invalid if it has missed a part of their connection. */
const LIBERAL = 'net.netfilter.nf_conntrack_tcp_be_liberal';
/**
 * Without this setting, only a SYN creates a conntrack entry. It is on unless the administrator turned it off, as for
 * SYNPROXY.
 */
const LOOSE = 'net.netfilter.nf_conntrack_tcp_loose';
/** A file in the run folder that records that weir has set LIBERAL. */
const MARKER = 'tcp-be-liberal';

/** Sets LIBERAL if it is off. Idempotent. Throws KernelError. */
export function relaxTcpTracking(runDir: string): void {
  if (readSysctl(LIBERAL) !== '0') return;
  writeFileSync(join(runDir, MARKER), '');
  writeSysctl(LIBERAL, 1);
}

/** Reverts `relaxTcpTracking`. Returns a line that describes the change, if any. Idempotent. Throws KernelError. */
export function restoreTcpTracking(runDir: string): string[] {
  if (!existsSync(join(runDir, MARKER))) return [];
  ensureSysctl(LIBERAL, '0');
  rmSync(join(runDir, MARKER));
  return [`${LIBERAL} set to 0`];
}

/** Returns a warning for `weir status` if a setting keeps connections from moving to this host. */
export function tcpTrackingWarning(): string | undefined {
  const missing = [LOOSE, LIBERAL].filter((name) => readSysctl(name) === '0').map((name) => `${name}=1`);
  if (missing.length === 0) return undefined;
  return `TCP connections to floating addresses stall when they move to this host: set ${missing.join(' and ')}`;
}
