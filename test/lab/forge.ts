/** Stand-ins for a repository and the API of GitHub or GitLab, which tell what they were asked to change. */
import { execFileSync } from 'node:child_process';
import type { IncomingMessage } from 'node:http';
import { json, type Pages, type Reply } from './preset-lab.ts';
import { gitPages } from './preset-registries.ts';

/** A repository with the branch `main`, which takes every push that has the password. */
export class Repository {
  readonly pages: Pages;
  readonly #folder: string;

  constructor(url: string, folder: string, credentials: string) {
    this.#folder = folder;
    const pages = gitPages(url, folder, 'hello\n');
    this.#git('branch -M main');
    for (const setting of ['core.bare true', 'receive.advertisePushOptions true'])
      this.#git(`config ${setting}`);
    const receive = ({ headers }: IncomingMessage, body: Buffer): Reply =>
      headers.authorization === `Basic ${btoa(credentials)}`
        ? {
            headers: { 'content-type': 'application/x-git-receive-pack-result' },
            body: this.#git('receive-pack --stateless-rpc .git', body),
          }
        : { status: 401 };
    this.pages = {
      ...pages,
      [`${url}/git-receive-pack`]: receive,
      [`${url}/info/lfs/locks/verify`]: json({ ours: [], theirs: [] }),
    };
  }

  /** Each ref with its number of commits. */
  get refs(): string[] {
    const names = this.#git('for-each-ref --format=%(refname)').toString().trim().split('\n');
    return names.map((name) => `${name} ${this.#git(`rev-list --count ${name}`).toString().trim()}`);
  }

  #git(words: string, input?: Buffer): Buffer {
    return execFileSync('git', words.split(' '), { cwd: this.#folder, input });
  }
}

const URL = 'https://github.com/acme/app/pull/7';
const PULL = {
  __typename: 'PullRequest',
  id: 'PR_7',
  number: 7,
  url: URL,
  state: 'OPEN',
  mergeStateStatus: 'CLEAN',
  isDraft: true,
};
const REPOSITORY = {
  ...{ id: 'R_1', name: 'app', owner: { login: 'acme' }, defaultBranchRef: { name: 'main' } },
  ...{ viewerPermission: 'WRITE', hasIssuesEnabled: true },
};

const LABELS = { nodes: [{ id: 'L_1', name: 'bug' }], pageInfo: { hasNextPage: false } };

/** Answers what `gh` asks about the pull request 7. Adds the first field of each mutation to `changes`. */
export function githubApi(changes: string[]): Pages {
  const answer = (_: IncomingMessage, body: Buffer): Reply => {
    const { query } = JSON.parse(body.toString()) as { query: string };
    const field = /^\s*mutation[^{]*\{\s*(\w+)/.exec(query)?.[1];
    if (field !== undefined) changes.push(field);
    if (field === 'createPullRequest')
      return json({ data: { [field]: { pullRequest: { id: PULL.id, url: URL } } } });
    if (field === 'addComment')
      return json({ data: { [field]: { commentEdge: { node: { url: `${URL}#c` } } } } });
    if (field !== undefined) return json({ data: {} });
    if (query.includes('RepositoryLabelList')) return json({ data: { repository: { labels: LABELS } } });
    if (query.includes('projectItems(')) return json({ data: {} });
    if (query.includes('__type(')) return json({ data: {} });
    if (query.includes('pullRequests('))
      return json({ data: { repository: { pullRequests: { nodes: [] } } } });
    if (query.includes('pullRequest(')) return json({ data: { repository: { pullRequest: PULL } } });
    return json({ data: { repository: REPOSITORY, repo_000: REPOSITORY, viewer: { login: 'me' } } });
  };
  const paths = [
    '',
    '/pulls/7',
    '/pulls/7/reviews',
    '/pulls/7/comments/1/replies',
    '/pulls/7/requested_reviewers',
  ];
  return {
    'api.github.com/graphql': answer,
    ...Object.fromEntries(paths.map((path) => [`api.github.com/repos/acme/app${path}`, json({})])),
  };
}

export const THREAD = 'ab'.repeat(20);

/** Answers what `glab` asks about the merge request 7. Adds the text of each note to `notes`. */
export function gitlabApi(notes: string[] = []): Pages {
  const thread = { id: THREAD, notes: [{ id: 1, resolvable: true }] };
  const noting =
    (value: object) =>
    ({ method }: IncomingMessage, body: Buffer): Reply => {
      if (method === 'GET') return json([value]);
      notes.push((JSON.parse(body.toString()) as { body: string }).body);
      return json(value);
    };
  const project = 'gitlab.com/api/v4/projects/acme%2Fapp';
  const request = {
    id: 7,
    iid: 7,
    project_id: 1,
    title: 't',
    state: 'opened',
    source_branch: 'agent/a',
    user: { can_merge: true },
  };
  const merge = json({ ...request, web_url: 'https://gitlab.com/acme/app/-/merge_requests/7' });
  const own = {
    id: 1,
    path: 'app',
    path_with_namespace: 'acme/app',
    default_branch: 'main',
    merge_requests_enabled: true,
  };
  return {
    [project]: json({
      ...own,
      merge_requests_access_level: 'enabled',
      http_url_to_repo: 'https://gitlab.com/acme/app.git',
    }),
    [`${project}/merge_requests`]: merge,
    [`${project}/merge_requests/7`]: merge,
    [`${project}/merge_requests/7/merge`]: merge,
    [`${project}/merge_requests/7/notes`]: noting({ id: 1 }),
    'gitlab.com/api/v4/projects/1/merge_requests/7/notes': noting({ id: 1 }),
    [`${project}/merge_requests/7/discussions`]: noting(thread),
    [`${project}/merge_requests/7/discussions/${THREAD}`]: json(thread),
    [`${project}/merge_requests/7/discussions/${THREAD}/notes`]: noting({ id: 2 }),
  };
}
