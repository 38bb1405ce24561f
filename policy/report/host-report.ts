/** Reports which hosts a rule of the host firewall selects, and warns about likely mistakes. */
import { namesSsh } from '../host/host-policy.ts';
import { type Host, selectsHost } from '../host/host-rules.ts';
import { hasAllPorts, toPortRanges } from '../host/open-ports.ts';
import type { CompiledItem, CompiledRule } from '../resolve/compile.ts';
import { TCP } from '../resolve/entry.ts';
import type { RuleWarning } from './rule-warning.ts';
import { selectorText } from './selector-text.ts';

export interface HostReport {
  selector: string;
  /** Names of the selected hosts. */
  hosts: string[];
  warnings: RuleWarning[];
}

const SSH_STAYS_OPEN: RuleWarning = {
  kind: 'ssh-open',
  message: 'denies all ports, but TCP port 22 stays open to all until a rule for the host names it',
};

/** `all` are the rules of the policy. */
export function reportHostRule(
  { rule, items }: CompiledRule,
  all: readonly CompiledRule[],
  hosts: readonly Host[],
): HostReport {
  const selected = hosts.filter((host) => selectsHost(rule, host));
  const hasOpenSsh = (host: Host): boolean =>
    !all.some((each) => selectsHost(each.rule, host) && each.items.ingress.some(namesSsh));
  return {
    selector: selectorText(rule.nodeSelector ?? {}, 'every host'),
    hosts: selected.map(({ name }) => name),
    warnings: [
      ...(selected.length === 0 ? [selectsNoHost(hosts)] : []),
      ...(items.ingress.some(deniesAllOfTcp) && selected.some(hasOpenSsh) ? [SSH_STAYS_OPEN] : []),
    ],
  };
}

function deniesAllOfTcp({ verdict, ports }: CompiledItem): boolean {
  return (
    verdict === 'deny' &&
    toPortRanges(ports).some((each) => [0, TCP].includes(each.protocol) && hasAllPorts(each))
  );
}

function selectsNoHost(hosts: readonly Host[]): RuleWarning {
  const known = hosts.map(({ name, labels }) =>
    labels.length === 0 ? name : `${name} (${labels.join(', ')})`,
  );
  return {
    kind: 'selects-nothing',
    message: `selects no running host, so it closes nothing; there are: ${known.join(', ')}`,
  };
}
