/**
 * Writes the commands that weir advises for a Compose project. They must have all options of the user's own command:
 * without one, Compose would start another project, leave services out, or remove replicas.
 */
import { dirname, relative } from 'node:path';
import { valueAt } from './marked-lines.ts';
import type { ComposeConfig } from './program.ts';
import type { Project } from './project.ts';
import { shellWord } from './shell-word.ts';

type Config = Pick<ComposeConfig, 'isUsualName' | 'program' | 'services' | 'content'>;

/**
 * Returns the profiles whose services all have containers, as far as they are needed. If a service has been started
 * without the rest of its profile, `names` lists the services instead.
 */
function selection(
  { instances = [] }: Project,
  { services, content }: Config,
): Record<'profiles' | 'names', string[]> {
  const profilesOf = (service: string): string[] =>
    [valueAt(content, ['services', service, 'profiles']) ?? []].flat().map(String);
  const present = services.filter((service) => instances.includes(service));
  const inactive = services.filter((service) => !present.includes(service)).flatMap(profilesOf);
  const needed = present
    .map(profilesOf)
    .filter((own) => own.length > 0)
    .map((own) => own.find((each) => !inactive.includes(each)));
  return {
    profiles: [...new Set(needed)].filter((each) => each !== undefined),
    names: needed.includes(undefined) ? present : [],
  };
}

function scaleFlags({ instances = [] }: Project, { services, content }: Config): string[] {
  // Without its files, a project's services are known only from its containers.
  return (services.length > 0 ? services : [...new Set(instances)]).flatMap((name) => {
    const service = valueAt(content, ['services', name]);
    const inFile = Number(valueAt(service, ['scale']) ?? valueAt(service, ['deploy', 'replicas']) ?? 1);
    const count = instances.filter((each) => each === name).length;
    return count === 0 || count === inFile ? [] : ['--scale', `${name}=${count}`];
  });
}

/** Returns the command that starts a project as it runs now, for a user in `folder`. */
export function upCommand(project: Project, config: Config, folder = project.folder): string {
  const { name, files, envFiles, namedBy } = project;
  const near = (path: string): string =>
    `${path}/`.startsWith(`${folder}/`) ? relative(folder, path) || '.' : path;
  const named = namedBy === 'flags' ? files : [];
  const hasOwnFolder = named[0] !== undefined && dirname(named[0]) !== project.folder;
  // Compose finds the files by itself only in the project's folder.
  if (namedBy !== 'flags' && folder !== project.folder)
    return `cd ${shellWord(project.folder)} && ${upCommand(project, config)}`;
  const { profiles, names } = selection(project, config);
  const words = [
    ...(config.isUsualName || name === undefined ? [] : ['-p', name]),
    ...(hasOwnFolder ? ['--project-directory', near(project.folder)] : []),
    ...envFiles.flatMap((file) => ['--env-file', near(file)]),
    ...named.flatMap((file) => ['-f', near(file)]),
    ...profiles.flatMap((profile) => ['--profile', profile]),
    'up',
    '-d',
    ...scaleFlags(project, config),
    ...names,
  ];
  return [config.program, ...words.map(shellWord)].join(' ');
}
