/** Sample responses of the host firewall and of rollbacks. */
import type { api } from '../../base/core/index.ts';
import type { AgentState } from './state.ts';

const PORT: api.FirewallPort = {
  port: 5432,
  protocol: 'TCP',
  addresses: ['0.0.0.0'],
  kind: 'docker',
  owner: 'db',
  openTo: [],
  except: [],
};
const CHANGE: api.FirewallChange = {
  revision: 2,
  mode: 'enforce',
  hasRules: true,
  changed: [PORT],
  ssh: [{ port: 22, openTo: ['all'], except: [] }],
  warnings: [],
};

export const firewallSamples: Pick<AgentState, 'firewall' | 'rollback'> = {
  firewall: {
    status: async () => ({
      mode: 'enforce',
      hasRules: true,
      pending: { revision: 2, previous: 1, seconds: 60 },
      ports: [PORT],
      notes: [],
    }),
    mode: () => ({ mode: 'enforce' }),
    setMode: async (mode) => ({ mode }),
    set: async () => CHANGE,
    unset: async () => CHANGE,
  },
  rollback: {
    confirm: async () => ({ revision: 2, count: 0 }),
    undo: async () => ({ revision: 3, count: 0 }),
  },
};

export const FIREWALL_CASES = [
  { method: 'get', path: '/v1/firewall' },
  { method: 'get', path: '/v1/firewall/mode' },
  { method: 'put', path: '/v1/firewall/mode', body: { mode: 'audit' }, want: { mode: 'audit' } },
  { method: 'put', path: '/v1/firewall/mode', body: { mode: 'on' }, status: 400 },
  { method: 'put', path: '/v1/firewall/rule', body: { entries: 'all:443' } },
  { method: 'put', path: '/v1/firewall/rule', body: { entries: ['all:443'] }, status: 400 },
  { method: 'delete', path: '/v1/firewall/rule', url: '/v1/firewall/rule?allHosts=true&rollbackSeconds=60' },
  { method: 'delete', path: '/v1/firewall/rule', url: '/v1/firewall/rule?rollbackSeconds=0', status: 400 },
  { method: 'post', path: '/v1/policy/confirm' },
  { method: 'post', path: '/v1/policy/rollback' },
] as const;
