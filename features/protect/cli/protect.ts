/** `weir protect`: learns what containers need, and then allows only that. It shows each change before it makes it. */
import { type Command, Option } from 'commander';
import {
  type Client,
  collect,
  CommandError,
  type Context,
  Dialog,
  forSeconds,
  type Io,
  type OutputOptions,
  printable,
  show,
  sinceSeconds,
  usage,
  withOutput,
} from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';
import { includeBridges } from '../../bridges/cli.ts';
import { behindText, changeText, isEmptyChange, labelsText, protectionText } from './text.ts';

interface Options extends OutputOptions {
  all?: true;
  enforce?: true;
  off?: true;
  add?: string[];
  ingress?: true;
  exact?: true;
  remove?: string[];
  for?: number;
  since?: number;
  list?: true;
  export?: 'labels' | 'policy';
  dryRun?: true;
  yes?: true;
}

const MAX_DAYS = 30;
const MODES = ['enforce', 'off', 'add', 'remove', 'for', 'list', 'export'];

const NEEDS = Object.entries({ since: 'enforce', exact: 'enforce', ingress: 'add' });

function toAction({
  add,
  enforce,
  exact,
  ingress,
  off,
  remove,
  for: seconds,
  since,
}: Options): api.ProtectionRequest {
  if (enforce) return { action: 'enforce', ...(since && { sinceSeconds: since }), ...(exact && { exact }) };
  if (add !== undefined) return { action: 'add', entries: add, direction: ingress ? 'ingress' : 'egress' };
  if (remove !== undefined) return { action: 'remove', entries: remove };
  return { action: off ? 'off' : 'learn', ...(seconds && { seconds }) };
}

function toRequest(names: string[], options: Options): api.ProtectionRequest {
  const { all = false } = options;
  if (all === names.length > 0)
    throw usage(
      'name projects or containers, or pass --all',
      'write one of the two, as in weir protect shop',
    );
  for (const [flag, needed] of NEEDS)
    if (flag in options && !(needed in options)) throw usage(`--${flag} needs --${needed}`);
  return { ...toAction(options), ...(all ? { all } : { names }) };
}

function nextStep({ action, names = ['--all'], seconds }: api.ProtectionRequest): string {
  if (action === 'enforce') return 'Enforced. `weir review` lists what is denied from now on.\n';
  if (action !== 'learn' || seconds !== undefined) return 'Done.\n';
  return `Use the containers for a while, also their rare jobs. Then run: weir protect ${names.join(' ')} --enforce\n`;
}

async function confirm(io: Io, plan: api.ProtectionChange): Promise<void> {
  io.err(changeText(plan));
  using dialog = Dialog.open(io);
  if (dialog === undefined)
    throw usage(
      'weir protect cannot ask without a terminal, and has changed nothing',
      'pass --yes, or --dry-run',
    );
  if (!(await dialog.confirm())) throw new CommandError('nothing was changed');
}

async function change(
  io: Io,
  client: Client,
  request: api.ProtectionRequest,
  options: Options,
): Promise<void> {
  const send = (more: Partial<api.ProtectionRequest>): Promise<api.ProtectionChange> =>
    client.call('changeProtection', { body: { ...request, ...more } });
  if (options.dryRun) return show(io, options, await send({ dryRun: true }), changeText);
  // Learning without an end changes no verdict, so it needs no answer.
  const isHarmless = request.action === 'learn' && request.seconds === undefined;
  const plan = options.yes || isHarmless ? undefined : await send({ dryRun: true });
  if (plan !== undefined && isEmptyChange(plan)) return show(io, options, plan, changeText);
  if (plan !== undefined) await confirm(io, plan);
  const result = await send(plan ? { only: plan.added } : {});
  await show(
    io,
    options,
    result,
    () => (plan ? '' : changeText(result)) + (isEmptyChange(result) ? '' : nextStep(request)),
  );
  io.err(behindText(result));
}

async function exportRules(io: Io, client: Client, name: string[], options: Options): Promise<void> {
  const found = await client.call('exportProtection', { query: { name } });
  const isPolicy = options.export === 'policy';
  if ((isPolicy ? found.rules : found.containers).length === 0)
    throw new CommandError('there are no rules to export; `weir protect --enforce` writes them');
  if (!isPolicy) for (const note of found.notes) io.err(`weir: ${printable(note)}\n`);
  await show(
    io,
    options,
    found,
    isPolicy ? ({ rules }) => `${JSON.stringify(rules, null, 2)}\n` : labelsText,
  );
}

async function protect(io: Io, client: Client, names: string[], options: Options): Promise<void> {
  if (options.export !== undefined) return exportRules(io, client, names, options);
  const isBare = names.length === 0 && !['all', ...NEEDS.flat(), ...MODES].some((key) => key in options);
  if (options.list || isBare)
    return show(io, options, await client.call('getProtection', { query: { name: names } }), protectionText);
  const request = toRequest(names, options);
  // --enforce does not turn the rules on: nothing has been seen on the bridges before, so it would deny everything.
  const onBridges =
    request.action === 'learn' || (request.action === 'add' && names.length > 0)
      ? await includeBridges(io, client, names, options)
      : [];
  if (!options.dryRun || onBridges.length === 0) return change(io, client, request, options);
  // The agent can plan for containers on bridges only once the rules are on.
  const { revision } = await client.call('getPolicy', { query: {} });
  const notes = [`then ${names.join(', ')} would ${request.action === 'add' ? 'get the entries' : 'learn'}`];
  return show(
    io,
    options,
    { revision, scopes: [], added: [], removed: [], notes },
    () => `${printable(notes.join())}\n`,
  );
}

function mode(flags: string, description: string): Option {
  const option = new Option(flags, description);
  return option.conflicts(MODES.filter((other) => other !== option.name()));
}

export function addProtect(program: Command, context: Context): void {
  withOutput(program.command('protect'))
    .description('learn which connections containers need, and then allow only these')
    .argument('[names...]', 'Compose projects, PROJECT/SERVICE, or containers')
    .option('--all', 'all projects and containers; later ones start learning by themselves')
    .addOption(mode('--enforce', 'allow only what was seen'))
    .option(
      '--since <time>',
      'with --enforce: add what was seen in this time, such as 7d; default: since learning began',
      sinceSeconds,
    )
    .option(
      '--exact',
      'with --enforce: learn no patterns of names, no ranges of ports, and no mail to any server',
    )
    .addOption(
      mode(
        '--for <time>',
        'learn for this time, such as 1h, also if enforced; then add that and enforce',
      ).argParser(forSeconds(MAX_DAYS)),
    )
    .addOption(mode('--off', 'end the protection, and delete its rules'))
    .addOption(
      mode(
        '--add <entry>',
        'allow connections to a peer, such as *.example.com:443 or internet; can be repeated',
      ).argParser(collect),
    )
    .option('--ingress', 'with --add: allow connections from that peer instead')
    .addOption(mode('--remove <entry>', 'remove an entry from the rules; can be repeated').argParser(collect))
    .addOption(mode('--list', 'show the states and rules; the default without names'))
    .addOption(
      mode('--export <form>', 'print the rules as labels or as a policy file').choices(['labels', 'policy']),
    )
    .option('--dry-run', 'only show what would change')
    .option('-y, --yes', 'do not ask')
    .action((names: string[], options: Options, command: Command) =>
      protect(context.io, context.client(command), names, options),
    );
}
