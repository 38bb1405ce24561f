/**
 * The containers of a server and their connections. Projects, services, published ports and sites are those of the real
 * workloads of the lab. The seed chooses the workloads, and adds the sites that programs call now and then.
 */
import { hash } from 'node:crypto';
import { DEPLOYS, INFRASTRUCTURE, TRANSFERS, WEB, type Workload } from '../../test/index.ts';

const CONTAINERS = 20;
/** The most sites that one container visits: of its workload, and from the seed. */
const [MAX_SITES, MAX_FURTHER_SITES] = [60, 40];
export const [SERVICE_PORT, SITE_PORT] = [8080, 443];

export interface Container {
  name: string;
  project: string;
  service: string;
  isPublished: boolean;
  /** The other services of its project. */
  siblings: string[];
  sites: string[];
}

/** Returns a number from 0 to 1 that depends only on the keys. */
const chance = (...keys: unknown[]): number => hash('sha256', keys.join(), 'buffer').readUInt32BE() / 2 ** 32;

/** Returns up to `most` names, and far fewer for most keys. */
function someSites(most: number, copy: number, ...keys: unknown[]): string[] {
  const nameOf = (at: number): string => hash('sha256', [...keys, at].join()).slice(0, 8);
  return Array.from({ length: most * chance(...keys) ** 4 }, (_, at) => `www.${nameOf(at)}-${copy}.example`);
}

function containersOf(
  { name, services = {}, sites = [] }: Workload,
  seed: string,
  copy: number,
): Container[] {
  const [project, names] = [`${name}${copy}`, Object.keys(services)];
  const own = sites.slice(0, MAX_SITES).map((site) => site.replace('*', 'bucket'));
  return names.map((service, at) => ({
    name: `${project}-${service}-1`,
    project,
    service,
    isPublished: 'ports' in services[service]!,
    siblings: names.slice(0, at),
    sites: [
      'updates.vendor.example',
      ...(at === 0 ? own : []),
      ...someSites(MAX_FURTHER_SITES, copy, seed, name, service),
    ],
  }));
}

/** Returns the containers of a usual server, `copies` times with other names. */
export function planContainers(seed: string, copies: number): Container[] {
  const chosen = [...WEB, ...DEPLOYS, ...TRANSFERS, ...INFRASTRUCTURE].toSorted(
    (a, b) => chance(seed, a.name) - chance(seed, b.name),
  );
  return Array.from({ length: copies }, (_, copy) =>
    chosen.flatMap((workload) => containersOf(workload, seed, copy)).slice(0, CONTAINERS),
  ).flat();
}

/** Returns the sites of an earlier period: most of the usual ones, and some that never come again. */
export function sitesIn(period: number, seed: string, { project, service, sites }: Container): string[] {
  const [, workload, copy] = /^(.*)(\d)$/.exec(project)!;
  const usual = sites.filter((_, at) => chance(seed, workload, service, at, period) < 0.8);
  return [...usual, ...someSites(sites.length, Number(copy), seed, workload, service, period)];
}
