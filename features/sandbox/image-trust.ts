/** Chooses the bundle of a sandbox. Where TLS is not intercepted, its programs also need the roots of their image. */
import type { DockerClient, DockerImage } from '../../driver/index.ts';
import type { Rule } from '../../policy/index.ts';
import { type Authority, certificatesAmong, TRUST_TARGET } from '../secrets/index.ts';

/** Those of Debian, Ubuntu and Alpine, and of Fedora and its relatives. */
const STORES = [
  '/etc/ssl/certs/ca-certificates.crt',
  '/etc/ssl/certs/java/cacerts',
  '/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem',
];
const VARIABLES =
  /^(?:SSL_CERT_FILE|(?:CURL|REQUESTS)_CA_BUNDLE|NODE_EXTRA_CA_CERTS|GIT_SSL_CAINFO|PIP_CERT)=(\/.*)$/;
const MAX_BYTES = 4 * 1024 * 1024;
const MAX_CACHED = 32;

interface Sources {
  docker: Pick<DockerClient, 'imageFiles'>;
  authority: Pick<Authority, 'trustFolderWith'>;
}

/** The certificates of images, by ID. */
const known = new Map<string, string[]>();

/** Whether rules allow connections whose TLS `weir.inspect` does not intercept. */
export function passesTls(rules: readonly Rule[]): boolean {
  return rules
    .flatMap(({ egress = [] }) => egress)
    .some(({ toFQDNs, toCIDR, toEntities, toEndpoints, toPorts = [] }) =>
      toFQDNs === undefined
        ? toCIDR !== undefined ||
          toEntities?.some((entity) => entity !== 'none') === true ||
          toEndpoints?.some(isNoSiteName) === true
        : toPorts.some(
            ({ ports, rules: requests }) =>
              requests === undefined && ports.some(({ port }) => !['80', '443'].includes(port)),
          ),
    );
}

/** Each DNS name in a label also stands for a container of that name. */
function isNoSiteName({
  matchLabels = {},
}: NonNullable<NonNullable<Rule['egress']>[number]['toEndpoints']>[number]): boolean {
  return matchLabels['weir:name']?.includes('.') !== true;
}

/** Resolves to the folder of the bundle, as the container has it. */
export async function trustFolderFor(
  { docker, authority }: Sources,
  image: DockerImage | undefined,
): Promise<string> {
  const { id, environment = [] } = image ?? {};
  if (id === undefined) return TRUST_TARGET;
  if (!known.has(id)) {
    const ofJava = environment.flatMap(
      (entry) => /^JAVA_HOME=(\/.*)/.exec(entry)?.[1]?.concat('/lib/security/cacerts') ?? [],
    );
    const named = environment.flatMap((entry) => VARIABLES.exec(entry)?.[1] ?? []);
    const files = await docker.imageFiles(id, [...new Set([...STORES, ...ofJava, ...named])], MAX_BYTES);
    if (known.size >= MAX_CACHED) known.clear();
    known.set(id, files.flatMap(certificatesAmong));
  }
  return authority.trustFolderWith(known.get(id) ?? []);
}
