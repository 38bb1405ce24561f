/**
 * Plugs L7 rules into the agent: rules on HTTP and Kafka requests and on TLS server names, which proxies enforce. The
 * agent consists of subsystems, which it opens in the order of their `needs` and `precedes`. This file defines four:
 * - `proxyCheckSubsystem` selects the "engine", HAProxy or Envoy, so that rules which it cannot enforce are refused.
 * - `requestsSubsystem` runs the proxies, gives them the rules in force, and passes their requests to `weir observe`.
 * - `loopbackProxySubsystem` lets HAProxy check requests to the host's loopback device.
 * - `requestRecordsSubsystem` counts these requests for the metrics, and logs the uses of secrets.
 *
 * `l7Feature` also has the subsystem for a company's upstream proxy.
 */
import { once } from 'node:events';
import { join } from 'node:path';
import type { api } from '../../base/core/index.ts';
import { auditLogSubsystem, defineSubsystem, type Feature, type InputsOf } from '../../base/feature/index.ts';
import {
  datapathSubsystem,
  enforcementSubsystem,
  extensionsSubsystem,
  policyLabelsSubsystem,
  policySubsystem,
  redirectSubsystem,
} from '../../network/feature.ts';
import { metricsSubsystem, monitorSubsystem } from '../../observe/feature.ts';
import { ProxyMetrics } from '../../observe/index.ts';
import type { Rule } from '../../policy/index.ts';
import { learnedNamesSubsystem, resolverSubsystem } from '../names/feature.ts';
import { notifySubsystem } from '../notify/feature.ts';
import { authoritySubsystem, secretsSubsystem } from '../secrets/feature.ts';
import { trustFolderPath } from '../secrets/index.ts';
import { LoopbackProxy } from './loopback.ts';
import { ProxyCheck } from './proxy-check.ts';
import { requestPublisher } from './request-events.ts';
import { Requests, stopProxies } from './requests.ts';
import { auditSecretUses } from './secret-uses.ts';
import { CONNECTOR_FOLDER, PROXY_FOLDER, proxySettings, proxyThreadCount } from './settings.ts';
import { followListedNames } from './interception/expected-names.ts';
import { upstreamProxySubsystem } from './upstream/subsystem.ts';
import { removeConnector } from './upstream/upstream-proxy.ts';

const FLUSH_MS = 10_000;

const proxyCheckSubsystem = defineSubsystem({
  name: 'engine of the proxy',
  needs: [proxySettings, extensionsSubsystem],
  precedes: [policyLabelsSubsystem, datapathSubsystem],
  open: ({ config, extensions }) => {
    const proxyCheck = new ProxyCheck(config);
    // The policy and the labels use this to refuse rules that the engine cannot enforce.
    extensions.requestProxy.set(proxyCheck);
    // Traffic to this range is not masqueraded, because the connector identifies its clients by their addresses.
    if (config.upstreamProxy) extensions.nativeCidr.set(config.upstreamProxyRange);
    return { proxyCheck };
  },
});

const NEEDS = [
  authoritySubsystem,
  secretsSubsystem,
  proxyCheckSubsystem,
  datapathSubsystem,
  redirectSubsystem,
  learnedNamesSubsystem,
  policySubsystem,
  enforcementSubsystem, // The proxies get the rules that are in force.
  monitorSubsystem,
  notifySubsystem,
] as const;
type Inputs = InputsOf<typeof NEEDS>;

/**
 * Returns whether a rule makes the proxy decrypt TLS: for a secret, for `weir.inspect`, or for HTTP rules on a DNS
 * name.
 */
function interceptsTls({ egress = [], secret, inspect }: Rule): boolean {
  if ((secret ?? inspect) !== undefined) return true;
  return egress.some(({ toFQDNs, toPorts }) => toFQDNs && toPorts?.some(({ rules }) => rules?.http));
}

/**
 * Returns whether a container may resolve a DNS name whose TLS the proxy intercepts. The proxy then starts in advance:
 * the datapath gets a name's rules only once the name has resolved, and that DNS answer would otherwise wait for the
 * proxy's start.
 */
function expectsInterception({ datapath: { enforcement, endpoints } }: Inputs): boolean {
  if (!enforcement.rules.some(interceptsTls)) return false;
  return endpoints.list().some(({ owner }) => owner && enforcement.hasNames(owner.identity));
}

/** Resolves to whether the proxies' logs have been read up to now, before `FLUSH_MS` have passed. */
async function hasCaughtUp(requests: Requests): Promise<boolean> {
  const signal = AbortSignal.timeout(FLUSH_MS);
  const isDone = requests.catchUp(signal).then(
    () => true,
    () => false,
  );
  return Promise.race([isDone, once(signal, 'abort').then(() => false)]);
}

export const requestsSubsystem = defineSubsystem({
  name: 'requests',
  needs: NEEDS,
  precedes: [resolverSubsystem], // A DNS answer waits until the proxies have loaded the name.
  open: (inputs) => {
    const { config, log, supervisor, datapath, monitor, learnedNames: names } = inputs;
    const { policy, proxyCheck, secrets, authority } = inputs;
    const requests = new Requests({
      datapath,
      redirect: inputs.redirect,
      names,
      secrets,
      authority,
      supervisor,
      log: log.child('requests'),
      folder: join(config.runDir, PROXY_FOLDER),
      bundle: join(trustFolderPath(config), 'bundle.crt'),
      http: proxyCheck.engine,
      recordsValues: config.requestValues === 'show',
      threads: proxyThreadCount(config),
      expectsInterception: () => expectsInterception(inputs),
      ...(proxyCheck.engine.name === 'haproxy' && { listedNames: followListedNames(datapath) }),
      onGap: (gap) =>
        inputs.notifier.reportGap({ ...gap, effect: 'the connections that it checks have failed' }),
      ignoresItems: config.policyLabels !== 'on',
    });
    requests.onRequest.add(requestPublisher(inputs, config.requestValues === 'show'));
    requests.onLost.add((count) => monitor.lost(count));
    // A change of the policy or of a secret returns only when the proxies have loaded it.
    for (const listeners of [policy.onApplied, inputs.onSettle]) listeners.add(() => requests.settled());

    const status = async (): Promise<api.Component> => {
      const proxyStatus = await requests.status();
      const warning =
        proxyStatus.state === 'ok'
          ? proxyCheck.warningFor(policy.rules, datapath.enforcement.declared)
          : undefined;
      return warning === undefined ? proxyStatus : { ...proxyStatus, state: 'warning', message: warning };
    };
    return {
      requests,
      status: { requests: status },
      sharedRoutes: { flushFlows: async () => ({ isComplete: await hasCaughtUp(requests) }) },
      comparisons: requests.comparisons(),
      restore: () => requests.start(),
      close: () => requests.close(),
    };
  },
});

/** Leads connections to the host's loopback device through HAProxy. With Envoy, there is no `loopbackProxy`. */
export const loopbackProxySubsystem = defineSubsystem({
  name: 'proxy for localhost',
  needs: [proxyCheckSubsystem, requestsSubsystem],
  open: ({ config, proxyCheck: { engine }, requests }) => {
    const folder = join(config.runDir, PROXY_FOLDER, engine.name);
    const loopbackProxy = engine.name === 'haproxy' ? new LoopbackProxy(folder) : undefined;
    requests.onRequest.add((record) => {
      if (record.endsStreams) loopbackProxy?.endStreams(record);
    });
    return { loopbackProxy, close: async () => loopbackProxy?.close() };
  },
});

/** Counts the proxies' requests for the metrics, and writes the uses of secrets to the audit log. */
const requestRecordsSubsystem = defineSubsystem({
  name: 'records of requests',
  needs: [auditLogSubsystem, monitorSubsystem, metricsSubsystem, requestsSubsystem],
  open: (inputs) => {
    const { requests, lostSources, auditLog } = inputs;
    const proxies = new ProxyMetrics();
    let lost = 0;
    requests.onRequest.add((record) => proxies.add(record));
    requests.onLost.add((count) => void (lost += count));
    lostSources.set('proxy', () => lost);
    return { metrics: () => proxies.read(), ...auditSecretUses(inputs, auditLog) };
  },
});

export const l7Feature: Feature = {
  subsystems: [requestsSubsystem, upstreamProxySubsystem, requestRecordsSubsystem],
  cleanUp: async ({ runDir }) => {
    await removeConnector(join(runDir, CONNECTOR_FOLDER));
    await stopProxies(join(runDir, PROXY_FOLDER));
  },
  runFiles: [PROXY_FOLDER],
};
