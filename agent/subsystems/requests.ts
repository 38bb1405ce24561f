/** Connects the proxies for requests with the monitor, and reports what does not work with this host's engine. */
import { join } from 'node:path';
import type { api, Subsystem } from '../../base/index.ts';
import { Requests } from '../../l7/index.ts';
import type { ProxyCheck } from '../../l7/index.ts';
import type { Rule } from '../../policy/index.ts';
import { PROXY_FOLDER } from '../config/config.ts';
import type { Parts } from '../parts.ts';
import type { Environment } from '../subsystem.ts';
import { requestPublisher } from '../views/request-events.ts';
import { trustFolderOf } from './authority.ts';

type Used = Pick<
  Parts,
  'datapath' | 'monitor' | 'connections' | 'policy' | 'learnedNames' | 'secrets' | 'authority'
>;

/** The first signature is slow, so it is made before a DNS answer has to wait for it. */
function prepareSigning({ datapath, secrets, authority }: Used): void {
  const opensTls = ({ egress = [] }: Rule): boolean =>
    egress.some(({ toFQDNs, toPorts }) => toFQDNs && toPorts?.some(({ rules }) => rules?.http));
  let isPrepared = false;
  const prepare = (): void => {
    if (isPrepared) return;
    isPrepared = datapath.enforcement.rules.some(opensTls) || secrets.list().some(({ names }) => names);
    if (isPrepared) void authority.prepare();
  };
  datapath.enforcement.onDeclared.add(prepare);
  datapath.enforcement.onApplied.add(prepare);
  secrets.onChanged.add(prepare);
}

/** Open it after the endpoints, whose `restore` puts the policy into force. */
export function openRequests(
  { config, log, supervisor }: Environment,
  parts: Used,
  proxyCheck: ProxyCheck,
): Subsystem & Pick<Parts, 'requests'> {
  const { datapath, monitor, learnedNames: names, secrets, authority } = parts;
  const requests = new Requests({
    datapath,
    names,
    secrets,
    authority,
    supervisor,
    log: log.child('requests'),
    folder: join(config.runDir, PROXY_FOLDER),
    bundle: join(trustFolderOf(config), 'bundle.crt'),
    http: proxyCheck.engine,
    recordsValues: config.requestValues === 'show',
    ignoresItems: config.policyLabels !== 'on',
  });
  requests.onRequest.add(requestPublisher(parts, config.requestValues === 'show'));
  requests.onLost.add((count) => monitor.lost(count));
  prepareSigning(parts);
  const status = async (): Promise<api.Component> => {
    const own = await requests.status();
    const warning =
      own.state === 'ok'
        ? proxyCheck.warningFor(parts.policy.rules, datapath.enforcement.declared)
        : undefined;
    return warning === undefined ? own : { ...own, state: 'warning', message: warning };
  };
  return {
    requests,
    status: { requests: status },
    restore: () => requests.start(),
    close: () => requests.close(),
  };
}
