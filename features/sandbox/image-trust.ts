/**
 * Chooses the CA certificates that programs trust in a sandbox. weir's proxy intercepts their TLS, so `weir run` mounts
 * a bundle, and points variables such as SSL_CERT_FILE to it.
 *
 * That is enough while the proxy intercepts all TLS, because the programs then see only certificates from weir's CA.
 * Where TLS passes unchanged, they see the server's own certificate, whose CA may be only in the image. For such a
 * sandbox (plan.ts decides with `passesTls`), `trustFolderFor` reads the image's certificates and chooses a bundle that
 * has them too.
 *
 * For example, an image has a company's CA in /etc/ssl/certs/ca-certificates.crt, and runs with
 * `--allow db.corp.example:5432`. weir does not intercept that port, so the sandbox gets the bundle in /run/weir/ca/ID,
 * with the company's CA, instead of the one in /run/weir/ca.
 */
import type { DockerClient, DockerImage } from '../../driver/index.ts';
import type { Rule } from '../../policy/index.ts';
import { type Authority, certificatesAmong, TRUST_TARGET } from '../secrets/index.ts';

/** The trust stores of Debian, Ubuntu and Alpine, and of Fedora and its relatives. */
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
const certificatesByImage = new Map<string, string[]>();

/**
 * Whether the rules allow connections whose TLS the proxy does not intercept: to addresses, to entities such as `host`,
 * to containers, or to a DNS name on a port other than 80 and 443 without rules on requests.
 */
export function passesTls(rules: readonly Rule[]): boolean {
  return rules
    .flatMap(({ egress = [] }) => egress)
    .some(({ toFQDNs, toCIDR, toEntities, toEndpoints, toPorts = [] }) =>
      toFQDNs === undefined
        ? toCIDR !== undefined ||
          toEntities?.some((entity) => entity !== 'none') === true ||
          toEndpoints?.some(selectsContainers) === true
        : toPorts.some(
            ({ ports, rules: requests }) =>
              requests === undefined && ports.some(({ port }) => !['80', '443'].includes(port)),
          ),
    );
}

/**
 * Returns whether a selector really means containers. Each DNS name in a label also selects a container of that name,
 * which does not count.
 */
function selectsContainers({
  matchLabels = {},
}: NonNullable<NonNullable<Rule['egress']>[number]['toEndpoints']>[number]): boolean {
  return matchLabels['weir:name']?.includes('.') !== true;
}

/** Resolves to the path of the bundle's folder inside the container. */
export async function trustFolderFor(
  { docker, authority }: Sources,
  image: DockerImage | undefined,
): Promise<string> {
  const { id, environment = [] } = image ?? {};
  if (id === undefined) return TRUST_TARGET;
  if (!certificatesByImage.has(id)) {
    const ofJava = environment.flatMap(
      (entry) => /^JAVA_HOME=(\/.*)/.exec(entry)?.[1]?.concat('/lib/security/cacerts') ?? [],
    );
    const named = environment.flatMap((entry) => VARIABLES.exec(entry)?.[1] ?? []);
    const files = await docker.imageFiles(id, [...new Set([...STORES, ...ofJava, ...named])], MAX_BYTES);
    if (certificatesByImage.size >= MAX_CACHED) certificatesByImage.clear();
    certificatesByImage.set(id, files.flatMap(certificatesAmong));
  }
  return authority.trustFolderWith(certificatesByImage.get(id) ?? []);
}
