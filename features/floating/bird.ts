/**
 * Provides the line `bgp` of `weir status`, from the BGP and BFD sessions of BIRD, a routing daemon that the user runs.
 *
 * With `weir floating add --announce route`, weir only puts a service's address on a network device, and BIRD
 * advertises it to the routers. If BIRD has no session, no router learns the address, although weir itself works. So
 * weir queries BIRD's control socket and reports that. It never changes BIRD's configuration.
 */
import { existsSync } from 'node:fs';
import { connect } from 'node:net';
import { type api, describeError } from '../../base/core/index.ts';

/** The paths of BIRD's control socket in the packages of Debian and Fedora, and in a build from source. */
const SOCKETS = ['/run/bird/bird.ctl', '/run/bird.ctl', '/usr/local/var/run/bird.ctl'];
/** The paths of BIRD's configuration. If one exists, BIRD is installed, and a missing socket is a warning. */
const CONFIGURATIONS = ['/etc/bird/bird.conf', '/etc/bird.conf', '/usr/local/etc/bird.conf'];
const COMMANDS = ['show protocols', 'show bfd sessions'];
const ANSWER_MS = 2_000;
/** The greeting and each answer end with a line that has a space after its code. */
const LAST_LINE = /^\d{4} .*\n/gm;

interface Session {
  /** A description such as "BGP session router4". */
  name: string;
  state: string;
  isUp: boolean;
}

/** Returns the check for `weir status`. The check returns undefined if the host has no BIRD, and never had one. */
export function birdStatus(): () => Promise<api.Component> | api.Component | undefined {
  let socket: string | undefined;
  return () => {
    socket = SOCKETS.find((path) => existsSync(path)) ?? socket;
    if (socket !== undefined)
      return ask(socket).then(describeSessions, (error: unknown) => noAnswerStatus(describeError(error)));
    return CONFIGURATIONS.some((path) => existsSync(path))
      ? noAnswerStatus(`${SOCKETS[0]} is missing`)
      : undefined;
  };
}

function noAnswerStatus(reason: string): api.Component {
  return { state: 'warning', message: `BIRD does not answer, so it may announce nothing: ${reason}` };
}

/** Sends `COMMANDS` to BIRD's control socket, and returns all of its output. */
async function ask(path: string): Promise<string> {
  const socket = connect({ path, signal: AbortSignal.timeout(ANSWER_MS) }).setEncoding('utf8');
  let [text, sent] = ['', 0];
  for await (const chunk of socket) {
    text += chunk;
    // BIRD accepts a command only after it has answered the previous one.
    if ((text.match(LAST_LINE)?.length ?? 0) <= sent) continue;
    if (sent === COMMANDS.length) return text;
    socket.write(`${COMMANDS[sent++]}\n`);
  }
  throw new Error('it has closed the connection');
}

/** Returns the BGP and BFD sessions in BIRD's output, in which each line begins with a four-digit code or a space. */
function findSessions(answers: string): Session[] {
  const lines = answers.split('\n').map((line) => line.replace(/^(\d{4}[- ]| )/, ''));
  return lines.flatMap((line): Session[] => {
    // A row of `show protocols` has name, protocol, table, state, time and details, such as "Established".
    const [, protocol, running, info = ''] = /^(\S+)\s+BGP\s+\S+\s+(\S+)[-\d:.\s]*(.*)$/.exec(line) ?? [];
    const state = info.trim().replaceAll(/\s{2,}/g, ', ') || `${running}`;
    // A passive BGP protocol is no session: it only waits for dynamic neighbours.
    if (protocol !== undefined)
      return state === 'Passive'
        ? []
        : [{ name: `BGP session ${protocol}`, state, isUp: state.startsWith('Established') }];
    // A row of `show bfd sessions` begins with address, interface and state.
    const [, peer, liveness = ''] = /^([\da-f.:]+)\s+\S+\s+(AdminDown|Down|Init|Up)\s/.exec(line) ?? [];
    return peer === undefined
      ? []
      : [{ name: `BFD session with ${peer}`, state: liveness, isUp: liveness === 'Up' }];
  });
}

/** Returns the status line for BIRD's output of `COMMANDS`. */
export function describeSessions(answers: string): api.Component {
  const sessions = findSessions(answers);
  const [bgp, down] = [
    sessions.filter(({ name }) => name.startsWith('BGP')),
    sessions.filter(({ isUp }) => !isUp),
  ];
  if (bgp.length === 0) return { state: 'warning', message: 'BIRD has no BGP session' };
  if (down.length === 0)
    return {
      state: 'ok',
      message: `sessions of BIRD: ${bgp.length} BGP, ${sessions.length - bgp.length} BFD`,
    };
  const message = down.map(({ name, state }) => `${name} is not up (${state})`).join('; ');
  return {
    state: bgp.some(({ isUp }) => isUp) ? 'warning' : 'failure',
    message: `${message}; see \`birdc show protocols all\``,
  };
}
