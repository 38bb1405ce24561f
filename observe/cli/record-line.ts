/** Parses one line of a flow file or of `-o json`. It checks the fields that filters and formats rely on. */
import type { api } from '../../base/core/index.ts';
import { flowTime } from '../query/filter.ts';

/** The type of each field: `strings` is a list. A name that ends with ? is optional. */
interface Shape {
  [field: string]: 'string' | 'number' | 'boolean' | 'strings' | Shape;
}

const PEER: Shape = {
  ip: 'string',
  identity: 'number',
  labels: 'strings',
  'port?': 'number',
  'dnsNames?': 'strings',
  'containerName?': 'string',
  'cluster?': 'string',
  'serviceName?': 'string',
  'composeProject?': 'string',
  'composeService?': 'string',
  'process?': { pid: 'number', command: 'string' },
};
const DECISION: Shape = { verdict: 'string', reason: 'string', rule: 'number', ruleLabels: 'strings' };
const FLOW: Shape = {
  time: 'string',
  type: 'string',
  source: PEER,
  destination: PEER,
  ...DECISION,
  reasonCode: 'number',
  direction: 'string',
  protocol: 'string',
  ctState: 'string',
  'node?': 'string',
  'cluster?': 'string',
  'tcpFlags?': 'strings',
  'dnsName?': 'string',
  'egress?': DECISION,
  'encrypted?': 'boolean',
  'hint?': 'string',
  'icmp?': { name: 'string' },
  'dns?': { query: 'string', type: 'string', addresses: 'strings' },
  'request?': { kind: 'string' },
};
const REQUESTS = new Map<string, Shape>([
  ['http', { method: 'string', path: 'string', host: 'string', 'headers?': 'strings' }],
  ['kafka', { apiKey: 'string', topics: 'strings' }],
  ['tls', { serverName: 'string' }],
]);

function fits(value: unknown, type: Shape[string]): boolean {
  if (type === 'strings') return Array.isArray(value) && value.every((item) => typeof item === 'string');
  return typeof type === 'string' ? typeof value === type : typeof value === 'object' && value !== null;
}

function check(object: object, shape: Shape, path = ''): void {
  for (const [key, type] of Object.entries(shape)) {
    const name = key.endsWith('?') ? key.slice(0, -1) : key;
    const value = (object as Record<string, unknown>)[name];
    if (value === undefined && name !== key) continue;
    if (!fits(value, type))
      throw new Error(`it is not a flow: ${path}${name} is ${value === undefined ? 'missing' : 'invalid'}`);
    if (typeof type === 'object') check(value as object, type, `${path}${name}.`);
  }
}

function parseObject(line: string): object {
  let value: unknown;
  try {
    value = JSON.parse(line);
  } catch {
    throw new Error('it is not complete JSON');
  }
  if (!fits(value, {})) throw new Error('it is not a JSON object');
  const { weir, flow, node_name: _node, ...own } = value as { weir?: object; [key: string]: unknown };
  if (fits(weir, {})) return weir!;
  if (flow !== undefined && !('type' in own))
    throw new Error('it has only Hubble\'s form of a flow, without the key "weir"');
  return own;
}

/** Throws an Error that says what is wrong with the line. */
export function parseRecord(line: string): api.FlowRecord {
  const record = parseObject(line) as api.FlowRecord;
  if (record.type === 'lost') check(record, { count: 'number' });
  else if (record.type === 'host') check(record, { node: 'string', state: 'string', 'reason?': 'string' });
  else {
    check(record, FLOW);
    const { request } = record;
    if (request !== undefined) check(request, REQUESTS.get(request.kind) ?? { kind: {} }, 'request.');
    record.time = flowTime(record.time);
  }
  return record;
}
