/**
 * Makes the plan that `weir adopt` shows before it switches Compose projects from Docker's bridge driver to weir, or
 * back with `--undo`. It changes nothing.
 *
 * It reads Docker's networks and containers, and selects the projects that the user means. Then it plans each project
 * as one "part" (adoption.ts, or undo.ts), and groups the parts that must be switched together into "moves" (plan.ts).
 * Last, it adds what will behave differently afterwards (findings.ts).
 */
import { realpathSync } from 'node:fs';
import { type Client, CommandError } from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';
import type { ContainerSummary } from '../../../driver/index.ts';
import { askCompose, type ComposeConfig } from '../compose/program.ts';
import { type Choice, findProjects, listProjects, type Project } from '../compose/project.ts';
import { type Container, type Docker, PROJECT } from '../docker.ts';
import { affectedAmong } from '../move/journal.ts';
import { Turns } from '../move/turns.ts';
import { planAdoption } from './adoption.ts';
import { adoptionFindings, bridgeOf, hostOnlyPorts, innerRuleFindings, undoFindings } from './findings.ts';
import {
  type Finding,
  groupParts,
  type Inventory,
  type Move,
  type Part,
  type Plan,
  type Skipped,
} from './plan.ts';
import { restartFindings } from './restart-findings.ts';
import { trackedFileFindings } from './tracked-files.ts';
import { planUndo, withUnrecorded } from './undo.ts';

export interface Request {
  action: Plan['action'];
  /** The user's choice; undefined for all projects. */
  choice: Choice | undefined;
  env: Inventory['env'];
  isEdited: boolean;
  /** Whether an empty plan is acceptable. An undo has nothing left to do after rolling back an interrupted adoption. */
  mayBeEmpty: boolean;
}

/** The number of Compose processes that run at the same time. Each uses a whole core for a moment. */
const AT_ONCE = 4;

/** Returns the projects to adopt: those that the user has chosen, and all others that read one of their files. */
function chosenProjects(
  listed: readonly ContainerSummary[],
  inventory: Inventory,
  choice: Choice | undefined,
): Project[] {
  const projects = choice === undefined ? inventory.projects : findProjects(listed, choice, inventory.env);
  // A driver in a file applies to every project that reads the file, so these projects move too.
  const files = projects.flatMap((project) => project.files);
  const isSibling = (other: Project): boolean =>
    !projects.some(({ name }) => name === other.name) && other.files.some((file) => files.includes(file));
  if (projects.length > 0 || choice === undefined)
    return [...projects, ...inventory.projects.filter(isSibling)];
  throw new CommandError(
    choice.name === undefined ? 'this folder has no Compose project' : `there is no project ${choice.name}`,
    {
      hint: 'run it in the folder of the Compose file, name that file with -f, or pass --all',
    },
  );
}

/**
 * Returns the records of the projects to undo. A project that is down has no containers, so its recorded folder counts
 * too.
 */
function chosenRecords(
  listed: readonly ContainerSummary[],
  inventory: Inventory,
  { choice, mayBeEmpty }: Request,
): api.AdoptedProject[] {
  if (choice === undefined) return inventory.records;
  const projects = choice.name === undefined ? findProjects(listed, choice, inventory.env) : [];
  const folders = [
    realpathSync(choice.folder),
    ...projects.flatMap(({ name, folder }) => (name === undefined ? folder : [])),
  ];
  const records = inventory.records.filter(({ name, folder }) =>
    choice.name === undefined
      ? folders.includes(folder) || projects.some((each) => each.name === name)
      : name === choice.name,
  );
  // Projects that share a Compose file get different networks from the same line, so they go back together.
  const written = records.flatMap(({ files }) => files);
  const isMeant = (record: api.AdoptedProject): boolean =>
    records.includes(record) ||
    record.files.some(({ path, key, network }) =>
      written.some((each) => each.path === path && each.key === key && each.network !== network),
    );
  if (records.length > 0 || mayBeEmpty) return inventory.records.filter(isMeant);
  const adopted = inventory.records.map(({ name }) => name).join(', ');
  throw new CommandError(`weir has not adopted ${choice.name ?? 'a project in this folder'}`, {
    hint: adopted === '' ? undefined : `pass --all, or --project with one of ${adopted}`,
  });
}

function planParts(
  listed: readonly ContainerSummary[],
  inventory: Inventory,
  request: Request,
): Promise<(Part | Skipped)[]> {
  const { action, choice } = request;
  const turns = new Turns(AT_ONCE);
  if (action === 'adopt')
    return Promise.all(
      chosenProjects(listed, inventory, choice).map((each) =>
        turns.take(() => planAdoption(each, inventory)),
      ),
    );
  const candidates = request.isEdited ? withUnrecorded(inventory) : inventory.records;
  const records = chosenRecords(listed, { ...inventory, records: candidates }, request);
  return Promise.all(records.map((record) => turns.take(() => planUndo(record, records, inventory))));
}

/** Reads the projects that only have containers on a move's networks, because their hooks must run too. */
async function otherConfigs(
  { parts, containers }: Move,
  { projects, env }: Inventory,
): Promise<ComposeConfig[]> {
  const turns = new Turns(AT_ONCE);
  const others = projects.filter(
    ({ name }) =>
      !parts.some(({ record }) => record.name === name) &&
      containers.some(({ Config }) => Config.Labels?.[PROJECT] === name),
  );
  return (
    await Promise.all(others.map((each) => turns.take(() => askCompose(each, env).catch(() => []))))
  ).flat();
}

/** Returns the findings of an adoption, with those for which the host's firewall and git have to be asked. */
async function findingsWithHost(client: Client, move: Move, inventory: Inventory): Promise<Finding[]> {
  const query = { bridge: move.networks.map(bridgeOf) };
  const rules = query.bridge.length > 0 ? await client.call('listBridgeRules', { query }) : [];
  const inner = move.networks.map(async (network) => {
    const subnet = (network.IPAM.Config ?? []).flatMap(({ Subnet }) => Subnet ?? []);
    const ask = (exceptPort: number[]): Promise<string[]> =>
      client.call('listInnerRules', { query: { bridge: bridgeOf(network), subnet, exceptPort } });
    const all = await ask([]);
    return all.length === 0
      ? []
      : innerRuleFindings(network, all, await ask(hostOnlyPorts(network, inventory.containers)));
  });
  return [
    ...(await Promise.all(inner)).flat(),
    ...adoptionFindings(move, inventory, rules),
    ...trackedFileFindings(move.files),
  ];
}

/** Makes the plan without changing anything. Rejects with CommandError. */
export async function makePlan(client: Client, docker: Docker, request: Request): Promise<Plan> {
  const { action, env, isEdited } = request;
  const [listed, networks, { projects: records }] = await Promise.all([
    docker.list(),
    docker.networks(),
    client.call('getAdoption'),
  ]);
  const containers = await docker.inspectAll(listed.map(({ Id }) => Id));
  const inventory = { networks, containers, projects: listProjects(listed, env), records, env, isEdited };
  const results = await planParts(listed, inventory, request);
  const containersOn = (names: string[]): Container[] => affectedAmong(containers, names);
  const moves = groupParts(
    results.filter((each) => 'record' in each),
    containersOn,
  );
  for (const move of moves) {
    move.configs.push(...(await otherConfigs(move, inventory)));
    move.findings.push(
      ...(action === 'adopt' ? await findingsWithHost(client, move, inventory) : undoFindings(move)),
      ...restartFindings(move, inventory),
    );
  }
  // A skipped project needs no advice about an external network that another project moves.
  const moving = moves.flatMap((move) => move.networks.map(({ Name }) => Name));
  const skipped = results
    .filter((each) => 'reason' in each)
    .map((each) => ({ ...each, external: each.external.filter((name) => !moving.includes(name)) }));
  return { action, moves, skipped };
}
