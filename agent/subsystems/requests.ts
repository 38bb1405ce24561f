/** Connects the proxies for requests with the monitor, and reports what does not work with this host's engine. */
import { join } from 'node:path';
import type { api } from '../../base/index.ts';
import { Requests } from '../../l7/index.ts';
import type { Rule } from '../../policy/index.ts';
import { PROXY_FOLDER } from '../config/config.ts';
import { requestPublisher } from '../views/request-events.ts';
import { trustFolderOf } from '../config/trust-folder.ts';
import { defineSubsystem, type InputsOf } from '../subsystem.ts';
import { authoritySubsystem } from './authority.ts';
import { datapathSubsystem } from './datapath.ts';
import { enforcementSubsystem } from './enforcement.ts';
import { learnedNamesSubsystem } from './learned-names.ts';
import { monitorSubsystem } from './monitor.ts';
import { policyLabelsSubsystem } from './policy-labels.ts';
import { policySubsystem } from './policy.ts';
import { secretsSubsystem } from './secrets.ts';

const NEEDS = [
  authoritySubsystem,
  secretsSubsystem,
  policyLabelsSubsystem,
  datapathSubsystem,
  learnedNamesSubsystem,
  policySubsystem,
  enforcementSubsystem, // the proxies get the rules that are in force
  monitorSubsystem,
] as const;
type Inputs = InputsOf<typeof NEEDS>;

/** The first signature is slow, so it is made before a DNS answer has to wait for it. */
function prepareSigning({ datapath, secrets, authority }: Inputs): void {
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

export const requestsSubsystem = defineSubsystem({
  name: 'requests',
  needs: NEEDS,
  open: (inputs) => {
    const { config, log, supervisor, datapath, monitor, learnedNames: names } = inputs;
    const { policy, proxyCheck, secrets, authority } = inputs;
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
    requests.onRequest.add(requestPublisher(inputs, config.requestValues === 'show'));
    requests.onLost.add((count) => monitor.lost(count));
    policy.onApplied.add(() => requests.settled());
    prepareSigning(inputs);
    const status = async (): Promise<api.Component> => {
      const own = await requests.status();
      const warning =
        own.state === 'ok' ? proxyCheck.warningFor(policy.rules, datapath.enforcement.declared) : undefined;
      return warning === undefined ? own : { ...own, state: 'warning', message: warning };
    };
    return {
      requests,
      status: { requests: status },
      restore: () => requests.start(),
      close: () => requests.close(),
    };
  },
});
