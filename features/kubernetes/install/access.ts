/**
 * Handles the agent's access to Kubernetes' API server for `weir kubernetes install`. It lists the permissions that the
 * agent needs, and builds the manifest for `kubectl apply` that creates a service account with them. It also checks the
 * credentials that the user gives, before anything is stored. An administrator's credentials are exchanged for that
 * account's token, so that the host does not keep them.
 *
 * A host's `Role` is `node`, or `services` for a Docker host whose containers only use Kubernetes' Services.
 */
import { lookup } from 'node:dns/promises';
import { describeError, UserError } from '../../../base/core/index.ts';
import { ApiClient, hasStatus } from '../client/api.ts';
import type { Credentials } from '../client/kubeconfig.ts';
import { type KubernetesNode, NODES } from './nodes.ts';
import { yaml } from '../../../base/core/index.ts';

const ANSWER_MS = 10_000;
const REVIEWS = '/apis/authorization.k8s.io/v1/selfsubjectaccessreviews';
const API_SERVER_SERVICE = '/api/v1/namespaces/default/services?fieldSelector=metadata.name%3Dkubernetes';
const REAL_ADDRESS = 'use the address that `kubectl cluster-info` shows';
export const ACCOUNT_NAMESPACE = 'kube-system';
/** The names of the service accounts, and of their roles, bindings and Secrets. */
export const ACCOUNTS: Record<Role, string> = { node: 'weir', services: 'weir-services' };
const RBAC = 'rbac.authorization.k8s.io';
/** The verbs that are needed to keep a cache of a kind of object. */
const FOLLOW = ['list', 'watch'];

export interface Access {
  /** The credentials to store. */
  credentials: Credentials;
  /** The ClusterIPs of the API server, which show the range of Services. */
  clusterIps: string[];
  /** The nodes of the cluster; none for the role `services`. */
  nodes: KubernetesNode[];
}

/**
 * Checks that credentials have the permissions of a role. Credentials that can read the token of weir's service
 * account, such as an administrator's, are exchanged for it. Rejects with UserError.
 */
export async function checkAccess(given: Credentials, role: Role): Promise<Access> {
  const { server } = given;
  if (/^kubernetes\.default(\.svc(\.|$)|$)/.test(server.hostname)) throw clusterIpError(server);
  try {
    const credentials = await leastCredentials(given, role);
    await requirePermissions(credentials, role);
    const services = await ask<{ items: { spec: { clusterIPs: string[] } }[] }>(
      credentials,
      API_SERVER_SERVICE,
    );
    const clusterIps = services.items.flatMap(({ spec }) => spec.clusterIPs);
    const addresses = await lookup(server.hostname.replace(/^\[|\]$/g, ''), { all: true });
    if (addresses.some(({ address }) => clusterIps.includes(address))) throw clusterIpError(server);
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

/**
 * Returns the token of weir's service account if the given credentials may read it, and else the given credentials.
 * @error KUBERNETES_FORBIDDEN The API server does not accept the credentials that you gave to
 * [`weir kubernetes install`](kubernetes.md#installation), they lack a permission, or weir's service account has no
 * token yet. `sudo weir kubernetes install | kubectl apply -f -` creates that account with its permissions.
 */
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
    // Credentials that may not read the Secret are no administrator's, and are used as they are.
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

/**
 * @error KUBERNETES_UNREACHABLE `weir kubernetes install` cannot connect to the API server: the server does not answer,
 * or its certificate cannot be verified for the given address. A ClusterIP is refused as that address, because
 * ClusterIPs work only after weir has reached the server. Use the address that `kubectl cluster-info` shows.
 */
function clusterIpError({ origin }: URL): UserError {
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

/**
 * Returns the Kubernetes objects that weir needs, as text for `kubectl apply`. For a node, they include the definitions
 * of Cilium's two kinds of policy, because the agent reads policies of these kinds.
 */
export function buildManifest(role: Role): string {
  const definitions = [
    resourceDefinition('CiliumNetworkPolicy', 'Namespaced', 'cnp'),
    resourceDefinition('CiliumClusterwideNetworkPolicy', 'Cluster', 'ccnp'),
  ];
  const objects = [...accountObjects(role), ...(role === 'node' ? definitions : [])];
  return objects
    .map((object) => `---\n${yaml().stringify(object, { aliasDuplicateObjects: false })}`)
    .join('');
}

/** Returns the command that creates the objects. */
export function applyCommand(role: Role): string {
  return `sudo weir kubernetes install${role === 'node' ? '' : ' --services-only'} | kubectl apply -f -`;
}

function accountObjects(role: Role): object[] {
  const name = ACCOUNTS[role];
  const account = { name, namespace: ACCOUNT_NAMESPACE };
  const rules = PERMISSIONS[role].map(({ group, resources, verbs }) => ({
    apiGroups: [group],
    resources,
    verbs,
  }));
  return [
    { apiVersion: 'v1', kind: 'ServiceAccount', metadata: account },
    {
      apiVersion: 'v1',
      kind: 'Secret',
      metadata: { ...account, annotations: { 'kubernetes.io/service-account.name': name } },
      type: 'kubernetes.io/service-account-token',
    },
    { apiVersion: `${RBAC}/v1`, kind: 'ClusterRole', metadata: { name }, rules },
    {
      apiVersion: `${RBAC}/v1`,
      kind: 'ClusterRoleBinding',
      metadata: { name },
      roleRef: { apiGroup: RBAC, kind: 'ClusterRole', name },
      subjects: [{ kind: 'ServiceAccount', ...account }],
    },
  ];
}

/**
 * Returns a CustomResourceDefinition. The server keeps every field, so that the agents see a mistyped one and report
 * it.
 */
function resourceDefinition(kind: string, scope: string, shortName: string): object {
  const singular = kind.toLowerCase();
  const plural = singular.replace(/y$/, 'ies');
  const schema = { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } };
  return {
    apiVersion: 'apiextensions.k8s.io/v1',
    kind: 'CustomResourceDefinition',
    metadata: { name: `${plural}.cilium.io` },
    spec: {
      group: 'cilium.io',
      scope,
      names: { kind, singular, plural, shortNames: [shortName] },
      versions: [{ name: 'v2', served: true, storage: true, schema }],
    },
  };
}

// The rest of this file lists the agent's permissions in Kubernetes. Both the printed roles and the check of
// credentials use them.

/**
 * How a host takes part in Kubernetes; not an RBAC role. With `services`, it is not a node, and its containers only use
 * Services.
 */
export type Role = 'node' | 'services';

export interface Permission {
  group: string;
  resources: string[];
  verbs: string[];
}

const OF_SERVICES: Permission[] = [
  { group: '', resources: ['services'], verbs: FOLLOW },
  { group: 'discovery.k8s.io', resources: ['endpointslices'], verbs: FOLLOW },
];

export const PERMISSIONS: Record<Role, Permission[]> = {
  services: OF_SERVICES,
  node: [
    ...OF_SERVICES,
    { group: '', resources: ['pods', 'namespaces'], verbs: ['get', ...FOLLOW] },
    // these two are needed to give a LoadBalancer its floating address
    { group: '', resources: ['services'], verbs: ['get'] },
    { group: '', resources: ['services/status'], verbs: ['patch'] },
    { group: '', resources: ['nodes'], verbs: FOLLOW },
    { group: '', resources: ['events'], verbs: ['create'] },
    { group: 'networking.k8s.io', resources: ['networkpolicies'], verbs: FOLLOW },
    {
      group: 'cilium.io',
      resources: ['ciliumnetworkpolicies', 'ciliumclusterwidenetworkpolicies'],
      verbs: FOLLOW,
    },
  ],
};
