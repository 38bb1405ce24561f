/** Logs changes of the mode of the host firewall. */
import type { HostFirewall } from '../../features/firewall/index.ts';
import type { AuditLog } from '../../observe/index.ts';
import type { Topic } from './topic.ts';

export function auditFirewallMode({ hostFirewall }: { hostFirewall: HostFirewall }, log: AuditLog): Topic {
  return (route) => {
    if (route !== 'PUT /v1/firewall/mode') return undefined;
    const before = hostFirewall.mode;
    return (source) => {
      if (hostFirewall.mode !== before)
        log.write(source, { event: 'firewall.mode', mode: hostFirewall.mode });
    };
  };
}
