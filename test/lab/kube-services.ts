/** Services, EndpointSlices and their backends, for tests without kubelet and controllers. */
import type { LabNamespace } from './namespace.ts';

export interface LabEndpoint {
  address: string;
  node?: string;
  conditions?: { ready?: boolean; serving?: boolean; terminating?: boolean };
}

export const TARGET_PORT = 8080;
const PORTS = [
  { name: 'http', protocol: 'TCP', port: 80 },
  { name: 'dns', protocol: 'UDP', port: 53 },
];

/** Answers HTTP and datagrams on `TARGET_PORT` with its name. The path /client returns the client's address. */
export function serverNamed(name: string, port = TARGET_PORT): string[] {
  const script = `
    const [, name, port] = process.argv;
    const answer = ({ url, socket }) => url === '/client' ? socket.remoteAddress.replace('::ffff:', '') : name;
    require('http').createServer({ keepAliveTimeout: 0 }, (request, response) => response.end(answer(request))).listen(port);
    const udp = require('dgram').createSocket('udp6').bind(port);
    udp.on('message', (_, from) => udp.send(name, from.port, from.address));`;
  return [process.execPath, '-e', script, name, String(port)];
}

/** Sends a datagram to port 53, always from the same port, and prints the answer. */
export function datagramTo(address: string): string[] {
  const script = `
    const udp = require('dgram').createSocket('udp4').bind(5300);
    udp.on('message', (answer) => { console.log(String(answer)); process.exit(); }).send('?', 53, process.argv[1]);
    setTimeout(() => process.exit(), 2000);`;
  return [process.execPath, '-e', script, address];
}

/** Prints the reply to one datagram, and the errors of its socket. */
export const CONNECTED_SOCKET = `
    const socket = require('dgram').createSocket('udp4');
    socket.on('message', (data) => console.log(String(data))).on('error', ({ code }) => console.log(code));
    socket.connect(Number(process.argv[2]), process.argv[1], () => socket.send('?'));`;

/** Runs commands in a machine, or after `prefix` in a namespace of it. */
export class Client {
  readonly #machine: LabNamespace;
  readonly #prefix: string[];

  constructor(machine: LabNamespace, prefix: string[] = []) {
    this.#machine = machine;
    this.#prefix = prefix;
  }

  async run(command: string[]): Promise<string> {
    return (await this.#machine.attempt([...this.#prefix, ...command])).stdout.trim();
  }

  /** Returns the different answers to several connections, sorted; `refused` or `silent` for those without one. */
  async answers(place: string, count = 1): Promise<string> {
    const curl = [
      'curl',
      '-gs',
      '--noproxy',
      '*',
      '-m',
      '2',
      '-H',
      'Connection: close',
      '-w',
      ' %{exitcode}\n',
    ];
    const output = await this.run([...curl, ...Array.from({ length: count }, () => `http://${place}`)]);
    const lines = output.split('\n').map((line) => line.trim());
    const answers = lines.map((line) => ({ 7: 'refused', 28: 'silent' })[line] ?? line.replace(/ 0$/, ''));
    return [...new Set(answers)].toSorted().join();
  }
}

/** It has the ports 80/tcp and 53/udp. */
export function serviceObject(name: string, spec: object, annotations: object = {}): object {
  const ports = PORTS.map((port) => ({ ...port, targetPort: port.name }));
  const metadata = { name, namespace: 'default', annotations };
  return { apiVersion: 'v1', kind: 'Service', metadata, spec: { ports, ...spec } };
}

export function sliceObject(service: string, endpoints: readonly LabEndpoint[], family: 4 | 6 = 4): object {
  return {
    apiVersion: 'discovery.k8s.io/v1',
    kind: 'EndpointSlice',
    metadata: {
      name: `${service}-${family}`,
      namespace: 'default',
      labels: { 'kubernetes.io/service-name': service },
    },
    addressType: `IPv${family}`,
    ports: PORTS.map((port) => ({ ...port, port: TARGET_PORT })),
    endpoints: endpoints.map(({ address, node, conditions }) => ({
      addresses: [address],
      nodeName: node,
      conditions,
    })),
  };
}
