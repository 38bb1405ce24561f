/** The setting `node-labels`, and the host that rules select by it. */
import type { Host } from '../../policy/index.ts';
import { invalid, listOf, type Reader } from './value.ts';

const NAME = '[A-Za-z0-9](?:[-\\w.]{0,61}[A-Za-z0-9])?';
const PREFIX = '[A-Za-z0-9](?:[-A-Za-z0-9.]{0,251}[A-Za-z0-9])?/';
const LABEL = new RegExp(`^(?:${PREFIX})?${NAME}(?:=(?:${NAME})?)?$`);
/** The port on which the members of etcd reach each other by default. */
const ETCD_PEER_PORT = 2380;

export const nodeLabels: Reader<string[]> = listOf((text) => {
  if (LABEL.test(text)) return text.includes('=') ? text : `${text}=`;
  throw invalid(
    `"${text}" is not a label`,
    'write key=value with letters, digits, - _ . and commas between labels',
  );
});

export function hostOf(config: { nodeName: string; nodeLabels: string[]; etcd: string[] }): Host {
  const ports = config.etcd
    .map((url) => new URL(url))
    .map(({ port, protocol }) => Number(port || (protocol === 'https:' ? 443 : 80)));
  const storePorts = ports.length === 0 ? [] : [...new Set([...ports, ETCD_PEER_PORT])];
  return { name: config.nodeName, labels: config.nodeLabels, storePorts };
}
