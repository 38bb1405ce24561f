/** The examples that `--help` shows for the common commands. The man page and docs/reference/cli.md repeat them. */
import type { Command } from 'commander';

/** A command line as it is typed in a shell, and what it does. */
export type Example = readonly [line: string, effect: string];

/** `weir --help` shows the first example of each command, so that one is the most typical. */
export const EXAMPLES: readonly Example[] = [
  ['weir status', 'check that weir works on this host'],
  ['weir ps', 'show which containers are protected, and who can reach their ports'],
  ['weir adopt', 'move the Compose project of this folder to weir'],
  ['weir adopt --all --dry-run', 'show the plan for all Compose projects of this host'],
  ['weir protect --all', 'learn which connections the containers need'],
  ['weir protect --all --enforce', 'allow only these connections'],
  ['weir protect shop --for 1h', 'let the project shop learn again for an hour'],
  ['weir review', 'decide on the connections that are new or denied'],
  ['weir review --allow 3f9c02ab71 --for 1h', 'allow one of them for an hour'],
  ['weir sandbox claude', 'start Claude Code on a private clone of this project'],
  [
    "weir sandbox codex --base golang:1.25-trixie -- exec 'fix the tests'",
    'give Codex a task, and the tools of Go',
  ],
  ['weir run --allow @npm -- -it node:26 bash', 'start a shell that reaches only the domains that npm needs'],
  [
    "weir run --allow 'api.github.com:443 GET /repos/acme/.*' --secret github -- -it python:3 bash",
    'allow only these requests, and add the secret github to them',
  ],
  ['weir observe --since 5m --verdict DROPPED', 'show what was dropped in the last five minutes, and why'],
  ['weir observe --follow --project shop', 'follow the traffic of the Compose project shop'],
  ['weir ui --port 8000', 'serve the map on 127.0.0.1:8000, and print the address to open'],
  ['weir ui password', 'set the password of the page that the setting page-listen serves'],
  ['weir policy trace -s web -d db --dport 5432/tcp', 'explain whether web may connect to port 5432 of db'],
  [
    'weir policy suggest --project shop',
    'suggest labels that allow the observed traffic of the project shop',
  ],
  ['weir policy import rules.yaml --dry-run', 'show which verdicts the rules of this file would change'],
  ['weir policy validate compose.yaml', "check weir's labels and rules in this file"],
  ['weir policy history', 'list the revisions of the policy, with time and user'],
  ['weir policy history 12', 'show what revision 12 has changed'],
  [
    'weir policy revert 11 --rollback 60s',
    'go back to the rules of revision 11, for a minute unless you confirm',
  ],
  [
    "weir firewall set '203.0.113.0/24:22/tcp, all:443'",
    'open SSH to one network and port 443 to all, and close the other ports',
  ],
  ['weir firewall status', 'list the ports of this host, and who can reach each'],
  ['weir block add 203.0.113.7 --for 4h', 'block an address for four hours'],
  ['weir cut shop-web-1', 'cut a container off from all networks, and end its connections'],
  ['weir cut --undo shop-web-1', 'let it connect again'],
  ['weir block add ads.example', 'keep all containers from resolving a domain'],
  ['weir allow box example.com:443 --for 1h', 'let the container box reach example.com for an hour'],
  ['weir report box', 'show what the container box has reached, and what was denied'],
  ['weir secret set openai --for @openai <key.txt', 'store an API key for the domains of the recipe @openai'],
  ['weir preset show npm', 'show what @npm allows'],
  ['weir top --since 7d --project shop', 'show the clients and servers of the project shop in the last week'],
  ['weir notify test', 'send a test message to each webhook'],
  ['weir cluster init --encrypt', 'create a cluster whose hosts encrypt the traffic of containers'],
  ['weir help firewalls#ufw', 'show one section of a page'],
  ['weir help PORT_IN_USE', 'explain an error code'],
  ['weir schema policy', 'print the schema of policy files'],
];

/** Returns the examples of a command and its subcommands. `path` is the start of their lines, as in `weir policy`. */
function examplesOf(path: string): Example[] {
  return EXAMPLES.filter(([line]) => `${line} `.startsWith(`${path} `));
}

/** Formats examples as a section of the help. scripts/reference/help-pages.js reads it as a list of terms with descriptions. */
function section(examples: readonly Example[]): string {
  return ['\nExamples:', ...examples.map(([line, effect]) => `  ${line}\n      ${effect}`)].join('\n');
}

/** Ends the help of each command below `parent` with its examples, if it has any. */
export function addExamples(parent: Command, parentPath = 'weir'): void {
  for (const command of parent.commands) {
    const path = `${parentPath} ${command.name()}`;
    const examples = examplesOf(path);
    if (examples.length === 0) continue;
    command.addHelpText('after', section(examples));
    addExamples(command, path);
  }
}

/** Ends the help of the program with one example for each command that is listed under `heading`. */
export function addOverviewExamples(program: Command, heading: string): void {
  const commands = program.commands.filter((command) => command.helpGroup() === heading);
  const examples = commands.flatMap((command) => examplesOf(`weir ${command.name()}`).slice(0, 1));
  program.addHelpText(
    'after',
    `${section(examples)}\n\nRun weir COMMAND --help for the options of a command, and weir help topics for the manual.`,
  );
}
