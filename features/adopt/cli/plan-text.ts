/**
 * `weir adopt` switches the networks of Compose projects from Docker's bridge driver to weir. This file formats the
 * plan that the user sees before anything changes, as JSON for scripts and as text for people.
 *
 * A "move" is a group of projects that are switched together. For each, the plan lists the networks that get another
 * driver, the files that are edited, the containers that restart, and the "findings": what will behave differently
 * afterwards (../plan/findings.ts).
 */
import { printable } from '../../../base/command/index.ts';
import { readText } from '../compose/files.ts';
import { shellWord } from '../compose/shell-word.ts';
import { type Container, nameOf } from '../docker.ts';
import type { FileChange } from '../move/journal.ts';
import { textAt } from '../move/reach.ts';
import type { Finding, Move, Plan, Skipped } from '../plan/plan.ts';

interface FileView {
  path: string;
  action: 'create' | 'edit' | 'remove';
  /** The keys of the networks whose driver changes there. */
  networks: string[];
}

interface MoveView {
  projects: { name: string; folder: string; command: string }[];
  networks: { name: string; subnets: string[] }[];
  files: FileView[];
  /**
   * The affected containers. `reconnect` is for one that must keep running, because Docker would remove it when it
   * stops.
   */
  containers: { name: string; action: 'restart' | 'reconnect' | 'stay-stopped' }[];
  findings: Finding[];
}

export interface PlanView {
  action: Plan['action'];
  moves: MoveView[];
  skipped: Skipped[];
}

export const hasWork = ({ networks, files }: Move | MoveView): boolean => networks.length + files.length > 0;

function fileView(change: FileChange): FileView {
  // `textAt` returns the file's text after the move, or undefined if the file will not exist.
  const actionIfExists = textAt('after', change) === undefined ? 'remove' : 'edit';
  const action = readText(change.path) === undefined ? 'create' : actionIfExists;
  return { path: change.path, action, networks: [...change.before, ...change.after].toSorted() };
}

function containerView(container: Container): MoveView['containers'][number] {
  const running = container.HostConfig.AutoRemove === true ? 'reconnect' : 'restart';
  return { name: nameOf(container), action: container.State.Running ? running : 'stay-stopped' };
}

export function viewOf({ action, moves, skipped }: Plan): PlanView {
  const moveView = ({ parts, networks, files, containers, findings }: Move): MoveView => ({
    projects: parts.map(({ record: { name, folder, command } }) => ({ name, folder, command })),
    networks: networks
      .map(({ Name, IPAM }) => ({
        name: Name,
        subnets: (IPAM.Config ?? []).flatMap(({ Subnet }) => Subnet ?? []),
      }))
      .toSorted((a, b) => (a.name < b.name ? -1 : 1)),
    files: files.map(fileView),
    containers: containers.map(containerView),
    findings,
  });
  return { action, moves: moves.map(moveView), skipped };
}

const CONTAINER_ROWS = {
  restart: 'restart',
  reconnect: 'reconnect',
  'stay-stopped': 'stay stopped',
} as const;
const FINDING_ROWS = {
  note: 'note',
  opens: 'WOULD OPEN',
  breaks: 'WOULD BREAK',
  blocks: 'CANNOT MOVE',
} as const;
const row = (title: string, text: string): string => `  ${title.padEnd(13)}${text}`;

function moveLines(move: MoveView, action: Plan['action']): string[] {
  const { projects, networks, files, containers, findings } = move;
  const [driver, title] = [
    action === 'adopt' ? 'weir' : 'bridge',
    projects.map(({ name }) => name).join(', '),
  ];
  const findingLines = findings.flatMap(({ level, text, remedy }) => [
    row(FINDING_ROWS[level], text),
    row('', `-> ${remedy}`),
  ]);
  if (!hasWork(move)) return [`${title}: no network has to move`, ...findingLines];
  return [
    `${title}:`,
    ...networks.map(({ name, subnets }) => row('network', `${name} (${subnets.join(', ')}) to ${driver}`)),
    ...files.map((file) => row(file.action, `${file.path}, for ${file.networks.join(', ')}`)),
    ...Object.entries(CONTAINER_ROWS).flatMap(([kind, word]) => {
      const names = containers.filter((each) => each.action === kind).map(({ name }) => name);
      return names.length === 0 ? [] : row(word, names.join(', '));
    }),
    ...(action === 'adopt' ? projects : []).map(({ folder, command }) =>
      // the command with which the user starts the project, which the move does not change
      row('stays with', `${command}, in ${folder}`),
    ),
    ...(action === 'adopt' ? [row('afterwards', "rules also hold on Docker's bridges of this host")] : []),
    ...findingLines,
  ];
}

/** Returns why a project is skipped, and how the user can move it by hand. */
function skippedLines({ project, reason, byHand, external }: Skipped): string[] {
  const edit = [
    '  Add this to its Compose file, and do not deploy it yet:',
    ...byHand.map((line) => `    ${line}`),
  ];
  const command = `weir adopt --edited -p ${shellWord(project)}`;
  return [
    `${project}: skipped, because ${reason}`,
    ...(byHand.length > 0 ? edit : []),
    ...(byHand.length + external.length > 0
      ? [`  To move its networks and keep its containers, run: ${command}`]
      : []),
  ];
}

export function planText({ action, moves, skipped }: PlanView): string {
  const blocks = [...moves.map((move) => moveLines(move, action)), ...skipped.map(skippedLines)];
  if (blocks.length === 0)
    return action === 'adopt' ? 'This host has no Compose project.\n' : 'weir has adopted no project.\n';
  return `${blocks.map((lines) => lines.map(printable).join('\n')).join('\n\n')}\n`;
}
