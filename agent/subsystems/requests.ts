/** Connects the proxies for requests with the monitor, and reports what does not work without HAProxy. */
import { join } from 'node:path';
import type { api, Subsystem } from '../../base/index.ts';
import { Requests } from '../../l7/index.ts';
import type { HaproxyCheck } from '../../l7/index.ts';
import { PROXY_FOLDER } from '../config/config.ts';
import type { Parts } from '../parts.ts';
import type { Environment } from '../subsystem.ts';
import { requestPublisher } from '../views/request-events.ts';

type Used = Pick<Parts, 'datapath' | 'monitor' | 'connections' | 'policy'>;

/** Open it after the endpoints, whose `restore` puts the policy into force. */
export function openRequests(
  { config, log, supervisor }: Environment,
  parts: Used,
  haproxy: HaproxyCheck,
): Subsystem & Pick<Parts, 'requests'> {
  const { datapath, monitor } = parts;
  const requests = new Requests({
    ...{ datapath, supervisor, log: log.child('requests') },
    folder: join(config.runDir, PROXY_FOLDER),
    recordsValues: config.requestValues === 'show',
  });
  requests.onRequest.add(requestPublisher(parts));
  requests.onLost.add((count) => monitor.lost(count));
  const status = (): api.Component => {
    const own = requests.status();
    const warning = own.state === 'ok' ? haproxy.warningFor(datapath.enforcement.declared) : undefined;
    return warning === undefined ? own : { ...own, state: 'warning', message: warning };
  };
  return {
    requests,
    status: { requests: status },
    restore: () => requests.start(),
    close: () => requests.close(),
  };
}
