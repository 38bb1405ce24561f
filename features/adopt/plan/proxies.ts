/**
 * Finds the sites that a reverse proxy would lose by a move to weir. If a container does not name its port, Traefik and
 * nginx-proxy look it up in Docker's API, which lists no ports for the networks of a plugin. weir's own socket does.
 */
import { readSmallFile } from '../../../base/core/index.ts';
import { type Container, endpointsOf, nameOf, PROJECT, SERVICE } from '../docker.ts';
import type { Finding } from './plan.ts';

export const DOCKER_SOCKET = /^(\/var)?\/run\/docker\.sock$/;
const WEIR_SOCKET = /^(\/var)?\/run\/weir(\/|\/docker\.sock)?$/;
/** The agent replaces its socket at each start, so a mount of the file itself would go stale. */
export const SOCKET_REMEDY = 'mount the folder, /run/weir:/run/weir:ro, and use unix:///run/weir/docker.sock';

export const mounts = ({ Mounts }: Container, path: RegExp): boolean =>
  Mounts?.some(({ Source = '' }) => path.test(Source)) === true;
const wordsOf = ({ Config, Path = '', Args }: Container): string[] => [Config.Image, Path, ...(Args ?? [])];
const runs = (container: Container, program: RegExp): boolean =>
  wordsOf(container)
    .slice(0, 3)
    .some((word) => program.test(word));
const areNeighbours = (a: Container, b: Container): boolean =>
  Object.keys(endpointsOf(a)).some((name) => name in endpointsOf(b));

/** Returns a proxy's arguments, its variables, and Traefik's file of settings without comments, as one text. */
function settingsOf(proxy: Container): string {
  const given = [...wordsOf(proxy), ...(proxy.Config.Env ?? [])].join('\n');
  const named = /^--configfile[=\n](.+)/im.exec(given)?.[1];
  const usual = ['/etc/traefik', ''].flatMap((folder) =>
    ['yml', 'yaml', 'toml'].map((end) => `${folder}/traefik.${end}`),
  );
  const files = (named === undefined ? usual : [named]).map((path) =>
    readSmallFile(`/proc/${proxy.State.Pid}/root/${path}`).replaceAll(/#.*/g, ''),
  );
  return [given, ...files].join('\n');
}

/** Whether a proxy reads weir's socket, itself or through a neighbour that passes the API on. */
function seesPorts(proxy: Container, all: readonly Container[]): boolean {
  const settings = settingsOf(proxy);
  if (mounts(proxy, WEIR_SOCKET))
    return !mounts(proxy, DOCKER_SOCKET) || settings.includes('weir/docker.sock');
  const hosts = [...settings.matchAll(/(?:tcp|http):\/\/([\w.-]+)/g)].map(([, host]) => host);
  const namesOf = (each: Container): string[] => [
    nameOf(each),
    ...Object.values(endpointsOf(each)).flatMap(({ Aliases }) => Aliases ?? []),
  ];
  return all.some((each) => mounts(each, WEIR_SOCKET) && namesOf(each).some((name) => hosts.includes(name)));
}

/** Whether Traefik routes to a container that has none of its labels. */
function isExposedByDefault(site: Container, traefik: Container): boolean {
  if (site === traefik || !(areNeighbours(site, traefik) || traefik.HostConfig.NetworkMode === 'host'))
    return false;
  const settings = settingsOf(traefik);
  return /providers[._]docker|^\s+docker:/im.test(settings) && !/exposedbydefault\W+false/i.test(settings);
}

/** Returns the labels that a container lacks for Traefik to know its port. */
function missingLabels(site: Container, port: number, traefiks: readonly Container[]): string[] {
  const labels = Object.entries(site.Config.Labels ?? {})
    .map((entry) => entry.join('='))
    .filter((label) => /^traefik\./i.test(label));
  const starts = (pattern: RegExp): string[] => [
    ...new Set(labels.flatMap((label) => pattern.exec(label)?.[0] ?? [])),
  ];
  if (starts(/^traefik\.(enable=false|port=)/i).length > 0) return [];
  if (labels.length === 0 && !traefiks.some((each) => isExposedByDefault(site, each))) return [];
  const sections = starts(/^traefik\.(http|tcp|udp)(?=\.(routers|services)\.)/i);
  const complete = starts(/^.*?(?=\.loadbalancer\.server\.(port|url)=)/i);
  return (sections.length > 0 ? sections : ['traefik.http'])
    .flatMap((section) => {
      const services = starts(/^traefik\.\w+\.services\.[^.]+/i).filter((each) => each.startsWith(section));
      return services.length > 0 ? services : `${section}.services.${defaultService(site)}`;
    })
    .filter((service) => !complete.includes(service))
    .map((service) => `the label ${service}.loadbalancer.server.port=${port}`);
}

/** Returns the name that Traefik gives the service of a container. It is the same for all replicas. */
function defaultService(site: Container): string {
  const { [SERVICE]: service, [PROJECT]: project } = site.Config.Labels ?? {};
  return (service && project ? `${service}-${project}` : nameOf(site)).replaceAll(/[^a-z\d]+/gi, '-');
}

/** nginx-proxy takes a container's only port, and otherwise port 80. */
function missingVariables({ Config: { Env } }: Container, [port, other]: readonly number[]): string[] {
  const has = (name: string): boolean => Env?.some((variable) => variable.startsWith(`${name}=`)) === true;
  return has('VIRTUAL_HOST') && !has('VIRTUAL_PORT') && other === undefined && port !== 80
    ? [`the variable VIRTUAL_PORT=${port}`]
    : [];
}

const PROXIES = [
  {
    name: 'Traefik',
    program: /(^|\/)traefik([:@]|$)/,
    missing: (site: Container, ports: number[], proxies: Container[]) =>
      missingLabels(site, ports[0]!, proxies),
  },
  { name: 'nginx-proxy', program: /(^|\/)(nginx-proxy|docker-gen)([:@]|$)/, missing: missingVariables },
];

/** A site counts even if no container of its proxy is found, because the proxy may be a process of the host. */
export function proxyFindings(moving: readonly Container[], all: readonly Container[]): Finding[] {
  return PROXIES.flatMap(({ name, program, missing }) => {
    const proxies = all.filter((each) => each.State.Running && runs(each, program));
    const blind = proxies.filter((each) => !seesPorts(each, all));
    if (proxies.length > 0 && blind.length === 0) return [];
    return moving.flatMap((site): Finding | [] => {
      const ports = Object.keys(site.Config.ExposedPorts ?? {})
        .map((port) => Number.parseInt(port, 10))
        .toSorted((a, b) => a - b);
      const lacking = ports.length === 0 ? [] : missing(site, ports, blind);
      if (lacking.length === 0) return [];
      return {
        kind: 'proxy-port',
        level: 'breaks',
        text: `${nameOf(site)}: ${name} takes its port from Docker's socket, which will not list it, so its routes would fail`,
        remedy: `first deploy it with ${lacking.join(' and ')}; or for ${name}, ${SOCKET_REMEDY}`,
      };
    });
  });
}
