/** Writes changes of secrets, and their use by containers, to the audit log. */
import { type api, backgroundTasks, type Supervisor } from '../../base/core/index.ts';
import type { AuditLog, Monitor } from '../../observe/index.ts';
import type { Requests } from '../../features/l7/index.ts';
import { cachedForBatch } from '../views/flow-names.ts';
import { type SecretUse, SecretUses } from './secret-uses.ts';
import type { Topic } from './topic.ts';

const FLUSH_MS = 5 * 60_000;

interface Sources {
  supervisor: Supervisor;
  requests: Requests;
  monitor: Monitor;
}

export function auditSecrets(_parts: unknown, log: AuditLog): Topic {
  return (route) => {
    const [, method, path = ''] = /^(PUT|DELETE) \/v1\/secrets\/([^/]+)$/.exec(route) ?? [];
    if (method === undefined) return undefined;
    return (source, result) => {
      if (result === undefined) return;
      const secret = decodeURIComponent(path);
      if (method === 'DELETE')
        return log.write(source, { event: 'secret.delete', secret, ...(result as object) });
      const { kind, names, header, everySeconds } = (result as api.SecretChange).secret;
      log.write(source, { event: 'secret.set', secret, kind, names, header, everySeconds });
    };
  };
}

export function auditSecretUses(parts: Sources, log: AuditLog): ReturnType<typeof backgroundTasks> {
  const uses = new SecretUses((change) => log.write({ origin: 'agent' }, change));
  const clientOf = cachedForBatch((address: string) => clientAt(parts, address));
  parts.requests.onRequest.add(({ secrets, client, request, time }) => {
    if (secrets === undefined || request.kind !== 'http') return;
    const name = request.host.slice(0, 260).toLowerCase().replace(/:\d+$/, '');
    for (const secret of secrets) uses.add({ secret, client: clientOf(client.address), name, time });
  });
  const task = {
    name: 'log the uses of secrets',
    afterMs: FLUSH_MS,
    everyMs: FLUSH_MS,
    run: () => uses.flush(),
  };
  const { serve, close } = backgroundTasks(parts.supervisor, [task]);
  return {
    serve,
    close: async () => {
      await close();
      uses.flush();
    },
  };
}

/** The record of a container's last request can arrive after the container has ended. */
function clientAt({ monitor: { names } }: Sources, address: string): SecretUse['client'] {
  const { endpoint, identity } = names.partyAt(address);
  const found = names.container(endpoint, address, identity) ?? names.lastContainer(address);
  return found === undefined ? { address } : { container: found.name };
}
