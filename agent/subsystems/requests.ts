/** Connects the proxies for requests with the monitor, and reports what does not work with this host's engine. */
import { join } from 'node:path';
import type { api } from '../../base/core/index.ts';
import { Requests } from '../../features/l7/index.ts';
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

function opensTls({ egress = [], secret, inspect }: Rule): boolean {
  if ((secret ?? inspect) !== undefined) return true;
  return egress.some(({ toFQDNs, toPorts }) => toFQDNs && toPorts?.some(({ rules }) => rules?.http));
}

/** The rules of a name reach the datapath only when it has resolved. */
function expectsSites({ datapath: { enforcement, endpoints } }: Inputs): boolean {
  if (!enforcement.rules.some(opensTls)) return false;
  return endpoints.list().some(({ owner }) => owner && enforcement.hasNames(owner.identity));
}

/**
 * The first signature loads a library. So whatever brings the first intercepted name waits for one: the start of a
 * container or of the agent, or a command. No DNS answer has to then. Returns the function for that.
 */
function prepareSigning({ datapath, policy, secrets, authority }: Inputs): () => Promise<void> {
  const isNeeded = (): boolean =>
    datapath.enforcement.rules.some(opensTls) || secrets.list().some(({ names }) => names);
  let prepared: Promise<void> | undefined;
  const prepare = async (): Promise<void> => (prepared ??= isNeeded() ? authority.prepare() : undefined);
  datapath.enforcement.onDeclared.add(() => void prepare());
  for (const listeners of [datapath.onActivated, policy.onApplied, secrets.onChanged]) listeners.add(prepare);
  return prepare;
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
      expectsSites: () => expectsSites(inputs),
      ignoresItems: config.policyLabels !== 'on',
    });
    requests.onRequest.add(requestPublisher(inputs, config.requestValues === 'show'));
    requests.onLost.add((count) => monitor.lost(count));
    policy.onApplied.add(() => requests.settled());
    const prepare = prepareSigning(inputs);
    const status = async (): Promise<api.Component> => {
      const own = await requests.status();
      const warning =
        own.state === 'ok' ? proxyCheck.warningFor(policy.rules, datapath.enforcement.declared) : undefined;
      return warning === undefined ? own : { ...own, state: 'warning', message: warning };
    };
    return {
      requests,
      status: { requests: status },
      comparisons: requests.comparisons(),
      restore: async () => void (await Promise.all([requests.start(), prepare()])),
      close: () => requests.close(),
    };
  },
});
