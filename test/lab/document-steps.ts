/** Runs the commands of a Markdown page in a lab host, and compares their output with what the page shows. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { CHECKOUT, type LabHost } from './host.ts';

export interface Step {
  command: string;
  /** Lines that the output must have, in this order; "…" stands for any text. Without lines, the command must succeed. */
  output: string[];
}

export interface CodeBlock {
  language: string;
  text: string;
}

export function codeBlocksOf(markdown: string): CodeBlock[] {
  return [...markdown.matchAll(/^```(\w+)\n([^]*?)\n```/gm)].map(([, language = '', text = '']) => ({
    language,
    text,
  }));
}

/** A `sh` block has a command on each line. In a `console` block, commands start with "# " and output follows. */
export function stepsOf({ language, text }: CodeBlock): Step[] {
  if (language !== 'sh' && language !== 'console') return [];
  return (language === 'sh' ? text.split('\n') : text.split(/^# /m).slice(1)).map((step) => {
    const [command = '', ...output] = step.trim().split('\n');
    return { command, output };
  });
}

function patternOf(lines: string[]): RegExp {
  const escape = (text: string): string => text.replaceAll(/[^\w ]/g, String.raw`\$&`);
  return new RegExp(lines.map((line) => `^${line.split('…').map(escape).join('.*')}$`).join('[^]*'), 'm');
}

/** Runs the command in `folder`, with either version of Compose. Rejects if the result is not the one shown. */
export async function runStep(host: LabHost, folder: string, { command, output }: Step): Promise<void> {
  const compose =
    host.machine.dockerd === '' ? 'docker-compose' : '/usr/libexec/docker/cli-plugins/docker-compose';
  const env = {
    PATH: `${join(CHECKOUT, 'bin')}:${process.env['PATH']}`,
    DOCKER_HOST: `unix://${host.dockerSocket}`,
  };
  const docker = `docker() { if [ $1 = compose ]; then ${compose} "\${@:2}"; else command docker "$@"; fi; }`;
  const withoutTerminal = command.replace(' exec ', ' exec -T ');
  const script = `${docker}; cd ${folder}; { ${withoutTerminal}; } 2>&1`;
  const { code, stdout } = await host.attempt(['bash', '-c', script], { env });
  // pages have the command and the container names of Compose 2
  const printed = stdout
    .replaceAll(/\b([a-z]+)_([a-z]+)_(\d+)\b/g, '$1-$2-$3')
    .replaceAll('docker-compose ', 'docker compose ');
  assert.ok(output.length === 0 ? code === 0 : patternOf(output).test(printed), `${command}\n${stdout}`);
}
