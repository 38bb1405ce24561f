/** A program that tries many ports at once. Its argument and its output are JSON: `Knock[]`, and whether each was answered. */
import { spawn } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { connect, isIPv6 } from 'node:net';
import { setTimeout } from 'node:timers/promises';

export interface Knock {
  /** Default: the kernel chooses. */
  from?: string;
  to: string;
  protocol: 'TCP' | 'UDP' | 'ICMP' | 'ICMPv6';
  port: number;
  /** The program waits for these answers, and a moment longer for the others. */
  isExpected: boolean;
}

const [PATIENCE_MS, LATE_MS, REPEAT_MS] = [15_000, 400, 1_000];
const never = new Promise<never>(() => {});

function datagram({ from, to, port }: Knock): Promise<unknown> {
  const socket = createSocket(isIPv6(to) ? 'udp6' : 'udp4').bind(0, from);
  const send = (): void => socket.send('hello', port, to, () => {});
  send();
  setInterval(send, REPEAT_MS);
  return once(socket, 'message');
}

async function ping({ from, to, isExpected }: Knock): Promise<void> {
  const source = from === undefined ? [] : ['-I', from];
  do {
    const [code] = await once(
      spawn('busybox', ['ping', '-c1', '-W1', ...source, to], { stdio: 'ignore' }),
      'exit',
    );
    if (code === 0) return;
    if (!isExpected) break;
  } while (performance.now() < PATIENCE_MS);
  await never;
}

/** Resolves when an answer has come. */
function answerTo(knock: Knock): Promise<unknown> {
  const { from, to, protocol, port } = knock;
  if (protocol === 'UDP') return datagram(knock);
  if (protocol !== 'TCP') return ping(knock);
  return once(
    connect({ host: to, port, ...(from && { localAddress: from }) }).on('error', () => {}),
    'connect',
  );
}

const knocks = JSON.parse(process.argv[2] ?? '[]') as Knock[];
const answered = knocks.map(() => false);
const answers = knocks.map((knock, at) =>
  answerTo(knock).then(
    () => (answered[at] = true),
    () => false,
  ),
);
await Promise.race([Promise.all(answers.filter((_, at) => knocks[at]!.isExpected)), setTimeout(PATIENCE_MS)]);
await setTimeout(LATE_MS);
process.stdout.write(JSON.stringify(answered), () => process.exit(0));
