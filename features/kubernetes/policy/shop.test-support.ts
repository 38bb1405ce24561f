/** A node with two pods in the namespace shop, one in another namespace, and a container. */
import { type Received, TestNode } from './node.test-support.ts';
import type { PoliciesOptions } from './policies.ts';

export const [WEB, DB, OTHER, CONTAINER, WORLD] = [
  '10.1.0.2',
  '10.1.0.3',
  '10.1.0.4',
  '10.1.0.5',
  '198.51.100.1',
];
export const app = (name: string): object => ({ matchLabels: { app: name } });
export const inShop = (name: string, spec: object): Received => ({
  metadata: { name, namespace: 'shop' },
  spec,
});

export function shop(options?: Partial<PoliciesOptions>): TestNode {
  const node = new TestNode(options);
  node.addPod({ namespace: 'shop', address: WEB, labels: { app: 'web' } });
  node.addPod({ namespace: 'shop', address: DB, labels: { app: 'db' }, ports: { 'tcp.http': 8080 } });
  node.addPod({ namespace: 'other', address: OTHER, labels: { app: 'web' } });
  node.addContainer(CONTAINER, ['container:app=web']);
  return node;
}

export function slice(namespace: string, service: string, address: string): Received {
  const metadata = { name: service, namespace, labels: { 'kubernetes.io/service-name': service } };
  return { metadata, addressType: 'IPv4', endpoints: [{ addresses: [address] }] };
}

export function withPorts(name: string, first: number, count: number): Received {
  const ports = Array.from({ length: count }, (_, at) => ({ protocol: 'TCP', port: first + at }));
  return inShop(name, { podSelector: app('db'), policyTypes: ['Ingress'], ingress: [{ ports }] });
}
