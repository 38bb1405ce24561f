/** Another cluster and its records, for tests. */
import type { MeshPeer } from '../../cluster/index.ts';
import { type Change, CONTAINER, type ContainerRecord } from './records.ts';

export const US: MeshPeer = { name: 'us', cidr: '10.222.0.0/16', index: 3, secret: 'secret', addresses: [] };
export const HOST_RECORD = { address: '192.0.2.1', publicKey: `${'A'.repeat(43)}=`, session: 'first' };

/** `change` may have any values. */
export function recordOf(change: object = {}): ContainerRecord {
  const labels = ['container:app=api', 'weir:network=shop'];
  return { node: 'one', name: 'api', network: 'shop', identity: 256, labels, ...change };
}

export function addressOf(number: number): string {
  return `10.222.${number >> 8}.${number & 0xff}`;
}

export function added(number: number, change: object = {}): Change {
  return [CONTAINER + addressOf(number), recordOf(change)];
}

export function removed(number: number): Change {
  return [CONTAINER + addressOf(number)];
}
