/**
 * The resolver's end of the connection with the agent. Only root can reach its sockets. Each connection is greeted with
 * the list of items, which also serves as a test for a hang. The one on which a message has arrived last is the agent's.
 */
import { createServer, type Socket } from 'node:net';
import { DescriptorSocket } from '../../../base/kernel/index.ts';
import { FrameReader } from './frames.ts';
import type { LogWriter } from './log-writer.ts';
import { controlSocket, descriptorSocket, type Kind, type ToAgent, type ToResolver } from './protocol.ts';
import type { AgentQuestions } from './questions.ts';

/** The agent is told about new records at most this often. */
const NOTICE_MS = 20;

/** What the server does with the agent's messages. */
export interface Controlled {
  list(): [Kind, string][];
  set(kind: Kind, key: string, value: unknown, descriptors: number[]): void;
  delete(kind: Kind, key: string): void;
  /** Forgets the replies with one of these names or addresses, or else all. */
  forgetReplies(keys?: ReadonlySet<string>): void;
  /** Called when the agent has read the log. */
  noteRead(): void;
}

function send(socket: Socket, message: ToAgent): void {
  socket.write(`${JSON.stringify(message)}\n`);
}

export class ControlServer {
  readonly #questions: AgentQuestions;
  readonly #log: Pick<LogWriter, 'flush'>;
  readonly #listener = DescriptorSocket.listen(descriptorSocket(process.pid));
  #agent: { socket: Socket; descriptors: DescriptorSocket | undefined } | undefined;
  /** Set while the agent must not be told about records, to whether there are new ones. */
  #isNoticeDue: boolean | undefined;

  constructor(questions: AgentQuestions, log: Pick<LogWriter, 'flush'>) {
    this.#questions = questions;
    this.#log = log;
  }

  listen(controlled: Controlled): void {
    const server = createServer((socket) => {
      const frames = new FrameReader();
      socket.on('error', () => {}).on('close', () => this.#drop(socket));
      socket.on('data', (bytes: Buffer) => {
        this.#adopt(socket, controlled);
        for (const message of frames.add(bytes)) this.#handle(message, socket, controlled);
        this.#questions.noteHeard();
      });
      send(socket, { type: 'hello', items: controlled.list() });
    });
    server.listen(controlSocket(process.pid));
  }

  /** Tells the agent that the log has new records. */
  readonly noteLogged = (): void => {
    const isPaused = this.#isNoticeDue !== undefined;
    this.#isNoticeDue = isPaused;
    if (isPaused) return;
    // The notices for a frozen agent must not pile up.
    if (this.#agent?.socket.writableLength === 0) send(this.#agent.socket, { type: 'logged' });
    setTimeout(() => {
      const isDue = this.#isNoticeDue;
      this.#isNoticeDue = undefined;
      if (isDue === true) this.noteLogged();
    }, NOTICE_MS);
  };

  #adopt(socket: Socket, controlled: Controlled): void {
    if (this.#agent?.socket === socket) return;
    controlled.forgetReplies(); // Names may have changed while no agent was connected.
    const former = this.#agent?.socket;
    if (former !== undefined) this.#drop(former.destroy());
    // The agent connects the socket for descriptors before its first message. Earlier connections are of ended agents.
    let descriptors: DescriptorSocket | undefined;
    for (let next = this.#listener.accept(); next !== undefined; next = this.#listener.accept()) {
      descriptors?.close();
      descriptors = next;
    }
    this.#agent = { socket, descriptors };
    this.#questions.connect((message) => {
      this.#log.flush(); // A question can be about the latest records.
      send(socket, message);
    });
  }

  #drop(socket: Socket): void {
    if (this.#agent?.socket !== socket) return;
    this.#agent.descriptors?.close();
    this.#agent = undefined;
    this.#questions.connect(undefined);
  }

  #handle(message: ToResolver, socket: Socket, controlled: Controlled): void {
    if (message.type === 'set') {
      const descriptors = message.hasDescriptors ? this.#agent?.descriptors?.receive() : undefined;
      controlled.set(message.kind, message.key, message.value, descriptors ?? []);
    } else if (message.type === 'delete') controlled.delete(message.kind, message.key);
    else if (message.type === 'reply') this.#questions.end(message.id, message.value);
    // A reply in the same chunk is stored only after this call.
    else if (message.type === 'outdated') setImmediate(() => controlled.forgetReplies(message.keys));
    else {
      controlled.noteRead();
      send(socket, { type: 'pong', id: message.id });
    }
  }
}
