/** A client that uses each of its source ports for several destinations at once, as a busy load balancer does. */

const SCRIPT = `
import json, socket, sys
targets, count, request, is_udp, pauses = json.loads(sys.argv[1])
def ask(each):
    each.send(request.encode())
    assert each.recv(65536), 'closed'
sockets = []
for number in range(count):
    port = 0
    for address, target in targets[number % len(targets):] + targets[:number % len(targets)]:
        each = socket.socket(socket.AF_INET6 if ':' in address else socket.AF_INET, socket.SOCK_DGRAM if is_udp else socket.SOCK_STREAM)
        each.settimeout(20)
        each.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, port != 0)
        each.bind(('', port))
        each.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        port = each.getsockname()[1]
        each.connect((address, target))
        ask(each)
        sockets.append(each)
if pauses:
    print('open', flush=True)
    input()
for each in sockets: ask(each)
for each in sockets[::len(targets)]: each.close()
for each in sockets:
    if each.fileno() >= 0: ask(each)
print('ok')`;

interface Sharing {
  ports: number;
  request?: string;
  isUdp?: boolean;
  /** Whether it prints "open" when all connections are, and then waits for a line of input. */
  pauses?: boolean;
}

/**
 * Returns a command that opens a connection to each target from each of `ports` source ports, in changing order. It sends
 * the request on all of them, also after it has closed the first one of each port, and prints "ok" if all were answered.
 */
export function sharingPorts(
  targets: readonly (readonly [address: string, port: number])[],
  { ports, request = 'ping', isUdp = false, pauses = false }: Sharing,
): string[] {
  return ['python3', '-c', SCRIPT, JSON.stringify([targets, ports, request, isUdp, pauses])];
}
