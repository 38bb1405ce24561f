/** Reads the published ports in Docker's list of containers. Without the userland proxy, no socket shows them. */

/** Timeout for the list. */
export const LIST_MS = 5_000;

export interface RunningContainer {
  id: string;
  name: string;
  ports: { address: string; port: number; protocol: string }[];
}

interface ListedContainer {
  Id: string;
  Names?: string[] | null;
  Ports?: { IP?: string; PublicPort?: number; Type: string }[] | null;
}

/** Returns the name of a container. Its further names are those of links, such as "/web/db". */
export function nameAmong(names: readonly string[] | null | undefined): string {
  return names?.find((each) => each.lastIndexOf('/') === 0)?.slice(1) ?? '';
}

export function runningOf(response: unknown): RunningContainer[] {
  return (response as ListedContainer[]).map(({ Id, Names, Ports }) => ({
    id: Id,
    name: nameAmong(Names),
    ports: (Ports ?? []).flatMap(({ IP = '0.0.0.0', PublicPort, Type }) =>
      PublicPort === undefined ? [] : { address: IP, port: PublicPort, protocol: Type },
    ),
  }));
}
