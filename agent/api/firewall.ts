/** /v1/firewall: the ports of the host, the mode of its firewall, and the rule of `weir firewall set`. */
import type { Express, Request } from 'express';
import type { api } from '../../base/core/index.ts';
import { FIREWALL_MODES } from '../../features/firewall/index.ts';
import type { ChangeOptions } from '../policy/repository.ts';
import { badRequest } from './error.ts';
import { flag, jsonOf, objectAt, queryOf, smallBody } from './request.ts';
import { plain, respond } from './respond.ts';
import { CHANGE_PARAMETERS, changeOptionsOf } from './rollback.ts';

export type RuleOptions = ChangeOptions & { allHosts: boolean };
type Mode = api.FirewallModeSetting['mode'];

/** Each change throws UserError HOST_LOCKOUT if it would cut an SSH connection, unless it is forced. */
export interface FirewallCalls {
  status(): Promise<api.FirewallStatus>;
  mode(): api.FirewallModeSetting;
  setMode(mode: Mode, options: { force: boolean }): Promise<api.FirewallModeSetting>;
  set(entries: string, options: RuleOptions): Promise<api.FirewallChange>;
  unset(options: RuleOptions): Promise<api.FirewallChange>;
}

function modeOf(request: Request): Mode {
  const { mode } = objectAt(jsonOf(request).value, '$', ['mode']);
  const found = FIREWALL_MODES.find((each) => each === mode);
  if (found === undefined) throw badRequest('$.mode must be enforce, audit or off');
  return found;
}

function entriesOf(request: Request): string {
  const { entries } = objectAt(jsonOf(request).value, '$', ['entries']);
  if (typeof entries !== 'string') throw badRequest('$.entries must be a text, such as "all:443"');
  return entries;
}

function ruleOptionsOf(request: Request): RuleOptions {
  const query = queryOf(request, ['allHosts', ...CHANGE_PARAMETERS]);
  return { ...changeOptionsOf(query), allHosts: flag(query, 'allHosts') };
}

export function firewallRoutes(app: Express, firewall: FirewallCalls): void {
  app.get(
    '/v1/firewall',
    plain(() => firewall.status()),
  );
  app.get(
    '/v1/firewall/mode',
    plain(() => firewall.mode()),
  );
  app.put(
    '/v1/firewall/mode',
    smallBody,
    respond((request) =>
      firewall.setMode(modeOf(request), { force: flag(queryOf(request, ['force']), 'force') }),
    ),
  );
  app.put(
    '/v1/firewall/rule',
    smallBody,
    respond((request) => firewall.set(entriesOf(request), ruleOptionsOf(request))),
  );
  app.delete(
    '/v1/firewall/rule',
    respond((request) => firewall.unset(ruleOptionsOf(request))),
  );
}
