/** Creates images like those in a registry, from the root folder of the peer `servers`. */
import { ROOT } from '../debian-program.ts';
import type { LabHost } from '../host.ts';
import { run } from '../run.ts';

/** Creates the database if it does not exist, then starts the server, like the official image. */
const POSTGRES =
  '[ -e "$PGDATA" ] || initdb --no-sync --auth=trust --username=postgres >/dev/null; exec "$@"';

/** Serves /www over HTTP. Exits on SIGTERM, which the first process of a container ignores by default. */
const APP = 'trap exit TERM; httpd -f -p 8000 -h /www & wait';

/** Dockerfile instructions by image name. */
const IMAGES: Record<string, string[]> = {
  app: [`CMD ${JSON.stringify(['sh', '-c', APP])}`],
  nginx: ['CMD ["nginx", "-g", "daemon off;"]'],
  postgres: [
    'USER postgres',
    'ENV PGDATA=/var/lib/postgresql/data',
    `ENTRYPOINT ${JSON.stringify(['sh', '-c', POSTGRES, 'postgres'])}`,
    'CMD ["postgres", "-c", "listen_addresses=*"]',
  ],
  redis: ['CMD ["redis-server"]'],
  dnsmasq: ['ENTRYPOINT ["dnsmasq", "--keep-in-foreground", "--user=root"]'],
};

/** Imports all images into the host's dockerd. */
export async function importImages(host: LabHost): Promise<void> {
  const pipe = 'tar -C "$1" -c . | docker -H "unix://$2" import --change "ENV PATH=/bin" - servers';
  await run(['bash', '-o', 'pipefail', '-c', pipe, 'import', ROOT, host.dockerSocket]);
  await host.docker('create', '--name', 'servers', 'servers', 'true');
  const commits = Object.entries(IMAGES).map(([name, instructions]) => {
    const changes = instructions.flatMap((instruction) => ['--change', instruction]);
    return host.docker('commit', ...changes, 'servers', name);
  });
  await Promise.all(commits);
  await host.docker('rm', 'servers');
}
