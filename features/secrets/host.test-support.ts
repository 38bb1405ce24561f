/** A host with real secrets and policy, whose containers are only records. */
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { Listeners, silentLog, UserError } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { type KeyPair, loadSigning } from '../../cluster/index.ts';
import { compile, DeclaredRules, labelledSecrets, type Rule, secretLabels } from '../../policy/index.ts';
import { Renewals } from './renewals.ts';
import type { secretRoutes } from './routes.ts';
import { Secrets } from './secrets.ts';

export const BOUND = { value: 'PLANTED', names: ['api.example.com'], header: 'X-Key: {}' };

export async function pairUntil(end: string): Promise<KeyPair> {
  const { RootIssuer } = await loadSigning();
  return RootIssuer.createRoot('site', { notBefore: new Date('2020-01-01'), notAfter: new Date(end) });
}

export async function openHost() {
  const secrets = await Secrets.open(temporaryFolder());
  const renewals = new Renewals(secrets, async (command) => `output of ${command}`, silentLog);
  const declared = new DeclaredRules({
    mode: 'on',
    optionsOf: () => ({}),
    namesOfSecret: (name) => secrets.get({ name })?.names,
  });
  const state = {
    rules: [] as Rule[],
    /** The labels of the running containers by name, and the IDs of their networks. Those named `ended` have no endpoint. */
    containers: {} as Record<string, Record<string, string>>,
    networks: {} as Record<string, string>,
    canInspect: true,
  };
  const containers = () =>
    Object.entries(state.containers).map(([name, labels]) => ({ id: name, name, labels }));
  const owners = () =>
    containers()
      .filter(({ name }) => name !== 'ended')
      .map(({ id, labels }, at) => ({
        ...{ containerId: id, identity: 300 + at, noWorld: false },
        labels: [
          ...Object.entries(labels).map(([key, value]) => `container:${key}=${value}`),
          ...secretLabels(labelledSecrets(labels)),
        ],
      }));
  const checkInspection = (): void => {
    if (!state.canInspect) throw new UserError('PROXY_MISSING', 'no proxy');
  };
  const parts = sketchOf<Parameters<typeof secretRoutes>[0]>({
    datapath: {
      endpoints: { list: () => owners().map((owner) => ({ owner })) },
      enforcement: { context: { mode: 'default', groupOf: () => 1 } },
    },
    policy: { select: () => state.rules },
    networks: { findAny: (id) => (id === 'ours' ? {} : undefined) },
    policyLabels: { checkInspection },
    endpoints: { containers },
    files: {
      unprotected: (isOurs, isWanted) =>
        containers()
          .filter(
            ({ name, labels }) =>
              !isOurs(state.networks[name] ?? 'ours') && Object.keys(labels).some(isWanted!),
          )
          .map(({ name }) => name),
    },
  });
  Object.defineProperty(parts.datapath.enforcement, 'compiled', {
    get: () => compile([...state.rules, ...new Set(owners().flatMap(({ labels }) => declared.of(labels)))]),
  });
  return { state, parts: { ...parts, secrets, renewals, onSettle: new Listeners<[], Promise<void>>() } };
}
