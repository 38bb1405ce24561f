/** The values that completion offers for options and arguments that do not declare their choices. */
import { readdirSync } from 'node:fs';
import { parse } from 'node:path';
import type { Client, Result } from '../../base/command/index.ts';
// past the index: it would load the log
import { DROP_REASONS } from '../../base/core/drop-reasons.gen.ts';
import { installedPath } from '../../base/core/installation.ts';
import { helpWords } from '../../features/help/cli.ts';
import { SORTS } from '../../observe/cli/top/selection.ts';

/** The shell is blocked while it waits for the agent. */
const AGENT_TIMEOUT_MS = 1000;

export interface Request {
  /** What has been typed of the value. */
  start: string;
  client: () => Client;
}

type Source = readonly string[] | ((request: Request) => string[] | Promise<string[]>);
type List = 'listContainers' | 'listPresets' | 'listNetworks' | 'listSecrets' | 'getReview';

/** Returns the agent's answer; undefined if no agent runs, if it is slow, or if this user may not ask it. */
async function ask<Id extends List>({ client }: Request, operation: Id): Promise<Result<Id> | undefined> {
  try {
    return await client().call(operation, { signal: AbortSignal.timeout(AGENT_TIMEOUT_MS) });
  } catch {
    return undefined;
  }
}

type Container = Result<'listContainers'>['containers'][number];

function ofContainers(namesOf: (container: Container) => string[]): Source {
  return async (request) => (await ask(request, 'listContainers'))?.containers.flatMap(namesOf) ?? [];
}

/** Returns the ways in which `weir policy trace` can name a container. */
function traceNames({ name, project, service }: Container): string[] {
  return [name, ...(project ? [`${project}/${service}`] : []), `container-name:${name}`];
}

function namesIn(operation: 'listNetworks' | 'listSecrets'): Source {
  return async (request) => (await ask(request, operation))?.map(({ name }) => name) ?? [];
}

function installedNames(folder: string): string[] {
  return readdirSync(installedPath(folder)).map((file) => parse(file).name);
}

/** Returns the agent's presets, which include the user's own, or else the built-in ones. */
async function presets(request: Request): Promise<string[]> {
  const listed = await ask(request, 'listPresets');
  return listed?.map(({ name }) => name) ?? installedNames('policy/presets');
}

/** Returns the presets as entries, each after those that a list has so far. */
async function presetEntries(request: Request): Promise<string[]> {
  const earlier = request.start.slice(0, request.start.lastIndexOf(',') + 1);
  return (await presets(request)).map((name) => `${earlier}@${name}`);
}

/** Each pattern matches a command with one of its options or arguments: `observe --project`, or `cut <container>`. */
export const SOURCES: readonly (readonly [place: RegExp, source: Source])[] = [
  [/^help <topic>$/, ({ start }) => helpWords(start)],
  [/^policy trace --(src|dst)$/, ofContainers(traceNames)],
  [
    /^review --(allow|deny)$/,
    async (request) => (await ask(request, 'getReview'))?.entries.map(({ id }) => id) ?? [],
  ],
  [
    / (<container>|<endpoint>|--(from-|to-)?container|--(src|dst)-endpoint)$|^endpoint \w+ <id>$|^monitor --(from|to|related-to)$|^top <names>$/,
    ofContainers(({ name }) => [name]),
  ],
  [/ --(from-|to-)?project$/, ofContainers(({ project }) => [project])],
  [/ --(from-|to-)?service$/, ofContainers(({ service }) => [service])],
  [
    /^protect <names>$/,
    ofContainers(({ name, project, service }) => (project ? [project, `${project}/${service}`] : [name])),
  ],
  [/^preset show <name>$/, (request) => (request.start.startsWith('@') ? presetEntries : presets)(request)],
  [/^(run|sandbox start) --allow$|^allow <rules>$/, presetEntries],
  [/ --network$|^network delete <name>$/, namesIn('listNetworks')],
  [/^(run|sandbox start) --secret$|^secret delete <name>$/, namesIn('listSecrets')],
  [/^secret set --for$/, () => installedNames('features/secrets/recipes').map((name) => `@${name}`)],
  [/^sandbox start <agent>$/, () => installedNames('features/sandbox/coding/agents')],
  [/^observe --drop-reason-desc$/, Object.values(DROP_REASONS).map(([name]) => name)],
  [/^observe --verdict$/, ['FORWARDED', 'DROPPED', 'AUDIT']],
  [/^observe --type$/, ['drop', 'policy-verdict', 'l7', 'dns']],
  [/^observe --protocol$/, ['tcp', 'udp', 'sctp', 'icmp', 'http', 'grpc', 'kafka', 'tls', 'dns']],
  [/^observe --traffic-direction$/, ['ingress', 'egress']],
  [/^observe --ip-version$/, ['4', '6']],
  [/^monitor --type$/, ['drop', 'trace', 'policy-verdict', 'l7']],
  [/^top --verdict$/, ['allowed', 'audited', 'denied']],
  [/^top --sort$/, SORTS],
  [/^service \w+ --protocol$/, ['tcp', 'udp', 'sctp']],
  [/^floating add --announce$/, ['arp', 'route', 'hook']],
  [/config <option>$/, ['PolicyAuditMode=enable', 'PolicyAuditMode=disable']],
  [/ --output$/, ['json']],
];

/** Returns the values for a place such as `observe --project`; undefined if completion knows none. */
export async function findValues(place: string, request: Request): Promise<readonly string[] | undefined> {
  const source = SOURCES.find(([pattern]) => pattern.test(place))?.[1];
  return typeof source === 'function' ? source(request) : source;
}
