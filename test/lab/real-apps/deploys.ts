/** Containers that come and go: jobs, releases and updates. */
import { createHash } from 'node:crypto';
import {
  file,
  HOST,
  POSTGRES,
  type Service,
  SMALL_SITE,
  visitor,
  waitFor,
  type Workload,
} from './workload.ts';

const QUERY = 'PGCONNECT_TIMEOUT=10 /usr/lib/postgresql/17/bin/psql -U postgres -Atc "select 1"';

/** Returns the script of a web server whose page /cgi-bin/up shows its version if it reaches its database. */
function application(database: string, version: string): string {
  const page = `#!/bin/sh\necho\n${QUERY} -h ${database} >/dev/null && echo ${version}`;
  return `mkdir -p /www/cgi-bin\n${file('/www/cgi-bin/up', page)}\nchmod +x /www/cgi-bin/up\n${SMALL_SITE}`;
}

const shows = (round: number, port: number, version: string): string =>
  waitFor(
    `curl -sSf -m 15 --interface ${visitor(round)} http://${HOST}:${port}/cgi-bin/up | grep -x ${version}`,
  );

const commit = (round: number): string => createHash('sha1').update(`${round}`).digest('hex').slice(0, 7);

/** Returns a command that sends the proxy's requests to a container. */
const routeTo = (target: string): string =>
  file(
    '/etc/nginx/nginx.conf',
    `daemon off; error_log stderr; events {}
     http { resolver 127.0.0.11; server { location / { set $target ${target}; proxy_pass http://$target; } } }`,
  );

const dumpJob = (): string[] => ['--rm', '--network', 'dump_default', 'postgres:17'];

const ciJob = (round: number): string[] => {
  const name = `GITEA-ACTIONS-TASK-${17 + round}_WORKFLOW-test_JOB-build`;
  return ['--rm', '--name', name, '--network', 'forge_default', 'runner-images:ubuntu-latest'];
};

const shop = (version: string, more: Partial<Service> = {}): Service => ({
  image: `store:${version}`,
  ports: ['8007:80'],
  script: application('db', version),
  ...more,
});

const wiki = (version: string): Record<string, Service> => ({
  db: POSTGRES,
  web: { image: `wiki:${version}`, ports: ['8008:80'], script: application('db', version) },
});

export const DEPLOYS: Workload[] = [
  {
    name: 'dump',
    programs: 'an unnamed `docker run --rm … pg_dump`',
    owns: /postgres/,
    services: { db: POSTGRES },
    job: dumpJob,
    use: (stack) =>
      stack.run(
        dumpJob(),
        'PGCONNECT_TIMEOUT=20 /usr/lib/postgresql/17/bin/pg_dump -h db -U postgres | grep complete',
      ),
  },
  {
    name: 'kamal',
    programs: 'a new release behind nginx in each round, with PostgreSQL',
    imitates: "Kamal's names, labels and steps",
    owns: /^kamal-proxy|blog/,
    async start(stack) {
      await stack.host.docker('network', 'create', 'kamal');
      const flags = ['-d', '--network', 'kamal', '--name'];
      await stack.run([...flags, 'blog-db', '-l', 'service=blog-db', POSTGRES.image], POSTGRES.script);
      await stack.run(
        [...flags, 'kamal-proxy', '-p', '8006:80', 'basecamp/kamal-proxy:v0.9'],
        `[ -e /routed ] || { touch /routed\n${routeTo('localhost:1')}\n}\nexec nginx`,
      );
    },
    async use(stack, round) {
      const { host } = stack;
      const name = `blog-web-${commit(round)}`;
      const running = (await stack.containers()).filter((each) => each.startsWith('blog-web-'));
      const labels = ['service=blog', 'role=web', 'destination='].flatMap((label) => ['-l', label]);
      const flags = [
        '-d',
        '--name',
        name,
        '--network',
        'kamal',
        ...labels,
        `registry.example/blog:${commit(round)}`,
      ];
      if (!running.includes(name)) await stack.run(flags, application('blog-db', commit(round)));
      const isHealthy = waitFor(`curl -sSf -m 15 http://${name}/cgi-bin/up | grep -x ${commit(round)}`);
      await stack.exec('kamal-proxy', `${isHealthy}\n${routeTo(name)}\nnginx -s reload`);
      await stack.internet.sh(shows(round, 8006, commit(round)));
      for (const old of running) if (old !== name) await host.docker('stop', '-t', '2', old);
    },
  },
  {
    name: 'forge',
    programs: 'CI jobs, in which git clones from its daemon and curl gets a tool',
    imitates: "the names of Gitea's runner",
    owns: /GITEA|runner-images/i,
    sites: ['tools.vendor.example'],
    services: {
      git: {
        image: 'forge:1',
        script: `
          git init -q /srv/app
          git -C /srv/app -c user.name=a -c user.email=a@shop.example commit -q --allow-empty -m start
          exec git daemon --export-all --reuseaddr --base-path=/srv`,
      },
    },
    job: ciJob,
    use: (stack, round) =>
      stack.run(
        ciJob(round),
        `git clone -q git://git/app /build; curl -sSf -m 20 https://tools.vendor.example/?${round}`,
      ),
  },
  {
    name: 'store',
    programs: 'Compose, with a deploy that adds the service `migrate`, on which `web` depends',
    services: { db: POSTGRES, web: shop('1') },
    use: (stack, round) => stack.internet.sh(shows(round, 8007, "'[0-9.]*'")),
    async change(stack, round) {
      const version = `2.${round}`;
      const migrate = { image: `store:${version}`, depends_on: ['db'], script: `${QUERY} -h db` };
      const web = shop(version, { depends_on: { migrate: { condition: 'service_completed_successfully' } } });
      await stack.up({ db: POSTGRES, migrate, web });
      await stack.internet.sh(shows(round, 8007, version));
      await stack.host.docker('rm', 'store_migrate_1');
    },
  },
  {
    name: 'wiki',
    programs: 'Compose, with an update of the image',
    services: wiki('1'),
    use: (stack, round) => stack.internet.sh(shows(round, 8008, "'[0-9.]*'")),
    async change(stack, round) {
      await stack.up(wiki(`1.${round}`));
      await stack.internet.sh(shows(round, 8008, `1.${round}`));
    },
  },
];
