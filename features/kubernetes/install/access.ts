/** Checks the credentials that a user gives, before anything is stored. */
import { lookup } from 'node:dns/promises';
import { describeError, UserError } from '../../../base/core/index.ts';
import { ApiClient, hasStatus } from '../client/api.ts';
import type { Credentials } from '../client/kubeconfig.ts';
import { ACCOUNT_NAMESPACE, ACCOUNTS, applyCommand } from './manifest.ts';
import { type KubernetesNode, NODES } from './nodes.ts';
import { PERMISSIONS, type Role } from './permissions.ts';

const ANSWER_MS = 10_000;
const REVIEWS = '/apis/authorization.k8s.io/v1/selfsubjectaccessreviews';
const OWN_SERVICE = '/api/v1/namespaces/default/services?fieldSelector=metadata.name%3Dkubernetes';
const REAL_ADDRESS = 'use the address that `kubectl cluster-info` shows';

export interface Access {
  /** Those to store. */
  credentials: Credentials;
  /** The ClusterIPs of the API server, which show the range of Services. */
  clusterIps: string[];
  /** Empty for the role `services`. */
  nodes: KubernetesNode[];
}

/**
 * Credentials that can read the token of weir's service account, such as an administrator's, are exchanged for it. Rejects
 * with UserError.
 */
export async function checkAccess(given: Credentials, role: Role): Promise<Access> {
  const { server } = given;
  if (/^kubernetes\.default(\.svc(\.|$)|$)/.test(server.hostname)) throw isClusterIp(server);
  try {
    const credentials = await leastCredentials(given, role);
    await requirePermissions(credentials, role);
    const services = await ask<{ items: { spec: { clusterIPs: string[] } }[] }>(credentials, OWN_SERVICE);
    const clusterIps = services.items.flatMap(({ spec }) => spec.clusterIPs);
    const addresses = await lookup(server.hostname.replace(/^\[|\]$/g, ''), { all: true });
    if (addresses.some(({ address }) => clusterIps.includes(address))) throw isClusterIp(server);
    const nodes = role === 'node' ? (await ask<{ items: unknown[] }>(credentials, NODES.path)).items : [];
    return { credentials, clusterIps, nodes: nodes.map((node) => NODES.reduce(node)) };
  } catch (error) {
    throw error instanceof UserError ? error : accessFailure(error, server);
  }
}

/** Sends a GET, or a POST with `body`. */
async function ask<T>(credentials: Credentials, path: string, body?: object): Promise<T> {
  const client = new ApiClient(() => credentials);
  try {
    return (await client.request(body ? 'POST' : 'GET', path, body, AbortSignal.timeout(ANSWER_MS))) as T;
  } finally {
    client.disconnect();
  }
}

async function leastCredentials(given: Credentials, role: Role): Promise<Credentials> {
  const name = `${ACCOUNT_NAMESPACE}/${ACCOUNTS[role]}`;
  try {
    const path = `/api/v1/namespaces/${ACCOUNT_NAMESPACE}/secrets/${ACCOUNTS[role]}`;
    const token = (await ask<{ data?: { token?: string } }>(given, path)).data?.token;
    if (token === undefined)
      throw new UserError('KUBERNETES_FORBIDDEN', `the Secret ${name} has no token yet`, {
        hint: 'try again when kube-controller-manager has written it',
      });
    const { cert: _cert, key: _key, ...tls } = given.tls;
    return { server: given.server, tls, token: Buffer.from(token, 'base64').toString() };
  } catch (error) {
    if (hasStatus(error, 403)) return given;
    if (!hasStatus(error, 404)) throw error;
    throw new UserError('KUBERNETES_FORBIDDEN', `Kubernetes has no Secret ${name} for the agent`, {
      hint: `first run: ${applyCommand(role)}`,
    });
  }
}

async function requirePermissions(credentials: Credentials, role: Role): Promise<void> {
  const wanted = PERMISSIONS[role].flatMap(({ group, resources, verbs }) =>
    resources.flatMap((name) => verbs.map((verb) => ({ group, name, verb }))),
  );
  const reviews = wanted.map(async ({ group, name, verb }) => {
    const [resource, subresource] = name.split('/');
    const spec = { resourceAttributes: { group, resource, subresource, verb } };
    const { status } = await ask<{ status: { allowed: boolean } }>(credentials, REVIEWS, { spec });
    return status.allowed ? [] : [`${verb} ${name}`];
  });
  const missing = (await Promise.all(reviews)).flat();
  if (missing.length === 0) return;
  const some = missing.slice(0, 3).join(', ') + (missing.length > 3 ? ', …' : '');
  throw new UserError('KUBERNETES_FORBIDDEN', `the credentials may not ${some}`, {
    hint: `run \`${applyCommand(role)}\`, and use the token of the Secret ${ACCOUNT_NAMESPACE}/${ACCOUNTS[role]}`,
  });
}

function isClusterIp({ origin }: URL): UserError {
  return new UserError(
    'KUBERNETES_UNREACHABLE',
    `${origin} is a ClusterIP, which works only after weir has started`,
    {
      hint: REAL_ADDRESS,
    },
  );
}

function accessFailure(error: unknown, { origin }: URL): UserError {
  if (hasStatus(error, 401))
    return new UserError('KUBERNETES_FORBIDDEN', `${origin} does not accept the credentials`, {
      hint: "a token from a Secret's data must be decoded with base64 -d",
    });
  const reason = describeError(error);
  return new UserError('KUBERNETES_UNREACHABLE', `cannot use the API server at ${origin}: ${reason}`, {
    hint: /certificate/i.test(reason)
      ? "give the cluster's certificate authority, and an address that the server's certificate has"
      : `${REAL_ADDRESS}, not a ClusterIP`,
  });
}
