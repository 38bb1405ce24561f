/** Encodes numbers of network namespaces for rtnetlink (struct rtgenmsg and NETNSA_*). */
import { u32 } from './attribute.ts';

export const NEW_NAMESPACE_ID = 88;
const NETNSA = { number: 1, descriptor: 3 } as const;

export function encodeNamespaceId(descriptor: number, number: number): Buffer {
  return Buffer.concat([Buffer.alloc(4), u32(NETNSA.number, number), u32(NETNSA.descriptor, descriptor)]);
}
