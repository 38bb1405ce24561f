/** What tests need besides weir: the peers of test/peers.txt, and programs of this machine. */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

const FETCH = fileURLToPath(new URL('../../../scripts/fetch', import.meta.url));
const folders = new Map<string, string>();

/** Returns the folder of a peer. Blocks to fetch it if it is not there yet, which needs the network. Throws if that fails. */
export function peer(name: string): string {
  const folder = folders.get(name) ?? execFileSync(FETCH, [name], { encoding: 'utf8', stdio: 'pipe' }).trim();
  folders.set(name, folder);
  return folder;
}

/** Returns the path of Envoy: WEIR_TEST_ENVOY, or that of the peer. */
export function envoyProgram(): string {
  return process.env['WEIR_TEST_ENVOY'] ?? join(peer('envoy'), 'envoy/_bin/envoy');
}

/** Returns the path of a program of the peer `kubernetes`, or of the folder KUBE_BIN. */
export function kubeProgram(name: string): string {
  return join(process.env['KUBE_BIN'] ?? join(peer('kubernetes'), 'bin'), name);
}

/** Returns the reason to skip a test for which this machine lacks a program. CI and a release count that as a failure. */
export function missing(what: string): string {
  return `missing: ${what}; run sudo scripts/setup --long`;
}
