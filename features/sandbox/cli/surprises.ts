/** Finds arguments of `docker run` that the rules of a sandbox keep from working. */
import { type DockerArguments, isOn, optionValues } from './docker-arguments.ts';

type Labels = Record<string, string>;

/** Returns a line for each. */
export function surprisesIn(docker: DockerArguments, labels: Labels): string[] {
  return [
    ...closedPorts(docker, labels['weir.ingress'] ?? 'none'),
    ...fixedNames(docker, labels['weir.egress'] ?? ''),
  ];
}

function closedPorts(docker: DockerArguments, ingress: string): string[] {
  const ports = optionValues(docker, 'publish').flatMap(
    (text) => /(\d+)(?:-\d+)?(?:\/\w+)?$/.exec(text)?.[1] ?? [],
  );
  const closed = ports.filter((port) => !ingress.split(/,\s*/).some((item) => admits(item, Number(port))));
  if (isOn(docker, 'publish-all') && ingress === 'none') closed.push('PORT');
  return [...new Set(closed)].map(
    (port) =>
      `a published port is closed without --ingress for the container's port, as in --ingress host:${port}`,
  );
}

function admits(item: string, port: number): boolean {
  const [, first, last = first] = /:(\d+)(?:-(\d+))?(?:\/\w+)?(?:\s|$)/.exec(item) ?? [];
  return first === undefined ? item !== 'none' : Number(first) <= port && port <= Number(last);
}

/** Rules on names apply to what DNS has answered. */
function fixedNames(docker: DockerArguments, egress: string): string[] {
  return optionValues(docker, 'add-host').flatMap((entry) => {
    const [, name = '', address = ''] = /^([^:=]+)[:=]\[?(.*?)\]?$/.exec(entry) ?? [];
    const peer = address === 'host-gateway' ? 'host' : address;
    if (egress.split(/[\s,[]+/).some((item) => item.startsWith(peer))) return [];
    const item = `${peer.includes(':') ? `[${peer}]` : peer}:PORT`;
    return `with --add-host, rules and secrets for ${name} do not apply: write --allow ${item}`;
  });
}
