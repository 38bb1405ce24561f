/** Secrets as the API shows them: what they are for and who uses them, without values and keys. */
import type { api } from '../../base/core/index.ts';
import type { Rule } from '../../policy/index.ts';
import { doubtsAbout, expiryOf, labelledSecrets } from '../../features/secrets/index.ts';
import type { Secret, SecretName, StoredSecret, Renewals, Secrets } from '../../features/secrets/index.ts';
import type { SecretCalls } from '../api/secrets.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import type { DockerFiles } from '../../driver/index.ts';
import type { Endpoints, Networks, PolicyLabels } from '../../network/endpoint/index.ts';
import type { Requests } from '../../features/l7/index.ts';
import type { PolicyRepository } from '../policy/repository.ts';
import { expiryWarning, labelWarnings } from './secret-status.ts';

interface Sources {
  secrets: Secrets;
  renewals: Renewals;
  datapath: Datapath;
  policy: PolicyRepository;
  networks: Networks;
  policyLabels: PolicyLabels;
  endpoints: Endpoints;
  files: DockerFiles;
  requests: Requests;
}

export function secretCalls(parts: Sources): SecretCalls {
  const { secrets, renewals, requests } = parts;
  return {
    list: () => secrets.list().map((secret) => viewOf(parts, secret)),
    set: async (name, spec) => {
      const wasRenewed = secrets.get({ name })?.renewal !== undefined;
      const secret = await renewals.set(name, spec);
      await requests.settled();
      const warnings = [...doubtsAbout(secret), ...expiryWarning(secret), ...labelWarnings(parts, name)];
      if (wasRenewed && secret.renewal === undefined)
        warnings.push('this value replaces --from-command, so the secret is no longer renewed');
      return { secret: viewOf(parts, secret), warnings };
    },
    delete: async (name) => {
      const users = usersOf(parts, name);
      await secrets.delete(name);
      await requests.settled();
      return users;
    },
  };
}

function viewOf(parts: Sources, secret: StoredSecret): api.Secret {
  const { name, names = [], header, renewal, certificate, setAt } = secret;
  return {
    name,
    kind: kindOf(secret),
    names,
    ...(header && { header: header.name }),
    setAt,
    ...(certificate !== undefined && { expires: expiryOf(certificate).toISOString() }),
    ...(renewal && { everySeconds: renewal.everySeconds }),
    ...usersOf(parts, name),
  };
}

function kindOf({ value, certificate, authority }: Secret): api.Secret['kind'] {
  if (value !== undefined) return 'value';
  if (certificate === undefined) return 'ca';
  return authority === undefined ? 'certificate' : 'certificate+ca';
}

function usersOf({ endpoints, policy, secrets }: Sources, name: string): api.SecretUsers {
  const containers = endpoints.containers().filter(({ labels }) => labelledSecrets(labels).includes(name));
  const rules = policy.select([]).flatMap((rule, at) => {
    if (!secretsOf(rule).some((each) => secrets.get(each)?.name === name)) return [];
    return rule.labels?.join(',') || `rule ${at + 1}`;
  });
  return { containers: [...new Set(containers.map((each) => each.name))].sort(), rules: [...new Set(rules)] };
}

function secretsOf({ ingress = [], egress = [] }: Rule): SecretName[] {
  return [...ingress, ...egress]
    .flatMap(({ toPorts = [] }) => toPorts)
    .flatMap(({ terminatingTLS, originatingTLS, rules }) => {
      const matches = rules?.http?.flatMap(({ headerMatches = [] }) => headerMatches) ?? [];
      return [terminatingTLS, originatingTLS, ...matches].flatMap((user) => user?.secret ?? []);
    });
}
