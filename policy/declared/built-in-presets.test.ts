/** What the built-in presets let pass, and what they refuse on purpose. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { test } from 'node:test';
import { installedPath } from '../../base/core/index.ts';
import { Container } from '../resolve/container.test-support.ts';
import { Presets } from './presets.ts';

const FOLDER = installedPath('policy/presets');
const presets = new Presets(
  readdirSync(FOLDER).map((file) => {
    const path = `${FOLDER}/${file}`;
    return { name: file.replace('.txt', ''), path, text: readFileSync(path, 'utf8') };
  }),
);

/** Returns those of the requests, as in `GET a.example/b`, that a sandbox with this list can send. */
function passing(egress: string, requests: readonly string[]): string[] {
  const labels = [`container:weir.egress=${egress}`, 'weir:inspect=all'];
  const container = new Container(labels, { presets, checksServerNames: true });
  return requests.filter((request) => {
    const [, method, host, path] = /^(\S+) ([^/]+)(.*)$/.exec(request) ?? [];
    return container.sends(`${host}:443`, `${method} ${path}`);
  });
}

const UNWANTED: Record<string, string[]> = {
  '@claude': [
    'POST api.anthropic.com/api/event_logging/v2/batch',
    'POST api.anthropic.com/api/claude_code/metrics',
    'POST http-intake.logs.us5.datadoghq.com/api/v2/logs',
    'POST browser-intake-us5-datadoghq.com/api/v2/logs',
    'GET downloads.claude.ai/claude-code-releases/latest',
  ],
  '@codex': [
    'POST chatgpt.com/backend-api/codex/analytics-events/events',
    'POST chatgpt.com/backend-api/wham/statsig/bootstrap',
    'POST ab.chatgpt.com/otlp/v1/metrics',
    'POST chatgpt.com/backend-api/ps/mcp',
    'GET chatgpt.com/backend-api/plugins/export/curated',
    'GET github.com/openai/plugins.git/info/refs',
    'GET api.github.com/repos/openai/plugins',
    'GET api.github.com/repos/openai/codex/releases/latest',
    'GET raw.githubusercontent.com/openai/codex/main/announcement_tip.toml',
  ],
  '@composer': ['POST packagist.org/downloads/'],
  '@gemini': [
    'POST play.googleapis.com/log',
    'POST cloudcode-pa.googleapis.com/v1internal:recordCodeAssistMetrics',
  ],
  '@copilot': [
    ...['individual', 'business', 'enterprise'].map(
      (plan) => `POST telemetry.${plan}.githubcopilot.com/telemetry`,
    ),
    'POST copilot-telemetry.githubusercontent.com/telemetry',
    'GET default.exp-tas.com/vscode/ab',
    'GET api.github.com/repos/github/copilot-cli/releases',
  ],
};

for (const [preset, requests] of Object.entries(UNWANTED))
  test(`${preset} refuses the telemetry of its client, even where all public sites are allowed`, () => {
    assert.deepEqual(passing('*:443', requests), requests);
    assert.deepEqual(passing(`*:443, ${preset}`, requests), []);
    assert.deepEqual(passing(preset, requests), []);
  });

const VERTEX = 'POST eu-aiplatform.googleapis.com/v1/projects';
const GRAPHQL = 'POST api.github.com/graphql mutation';
const REPOSITORY = 'api.github.com/repos/acme/app';
const MERGE_REQUESTS = 'gitlab.com/api/v4/projects/acme%2Fapp/merge_requests';
const GITHUB_REVIEW = [
  ...[
    'updatePullRequest=plain',
    'markPullRequestReadyForReview',
    'addLabelsToLabelable',
    'resolveReviewThread',
  ].map((name) => `${GRAPHQL} ${name}`),
  `${GRAPHQL} addPullRequestReview=COMMENT`,
  `PATCH ${REPOSITORY}/pulls/7 field title|body=/tmp`,
  `POST ${REPOSITORY}/pulls/7/reviews field body=plain|event=COMMENT`,
  `POST ${REPOSITORY}/pulls/7/comments/1/replies`,
];
const GITHUB_DECISIONS = [
  ...['', '=APPROVE'].flatMap((value) =>
    ['add', 'submit'].map((verb) => `${GRAPHQL} ${verb}PullRequestReview${value}`),
  ),
  ...['', '=CLOSED', '=base'].map((value) => `${GRAPHQL} updatePullRequest${value}`),
  ...['mergePullRequest', 'enablePullRequestAutoMerge', 'closePullRequest'].map(
    (name) => `${GRAPHQL} ${name}`,
  ),
  ...['event', 'event=APPROVE'].map((name) => `POST ${REPOSITORY}/pulls/7/reviews field ${name}`),
  ...['PATCH', 'POST'].map((method) => `${method} ${REPOSITORY}/pulls/7 field state=closed`),
  `PUT ${REPOSITORY}/pulls/7/merge`,
  'POST api.github.com/repos/acme/other/pulls/7/comments',
];
const GITLAB_REVIEW = [
  `PUT ${MERGE_REQUESTS}/7 field title|add_labels|description=plain`,
  `POST ${MERGE_REQUESTS}/7/discussions/1a/notes field body=plain`,
  `PUT ${MERGE_REQUESTS}/7/discussions/1a field resolved`,
  `POST ${MERGE_REQUESTS}/7/notes field body=/ready`,
];
const GITLAB_DECISIONS = [
  ...['', '=/approve', '=/merge', '=/close', '=/ship', '=/submit_review'].flatMap((value) => [
    ...['notes', 'discussions', 'discussions/1a/notes'].map(
      (path) => `POST ${MERGE_REQUESTS}/7/${path} field body${value}`,
    ),
    `POST ${MERGE_REQUESTS} field description${value}`,
    `PUT ${MERGE_REQUESTS}/7 field description${value}`,
  ]),
  `PUT ${MERGE_REQUESTS}/7 field state_event=close`,
  `POST ${MERGE_REQUESTS}/7/approve`,
  'POST gitlab.com/api/v4/projects/1/merge_requests/7/notes field body=plain',
];
const LIMITS: [egress: string, needed: string[], refused: string[]][] = [
  [
    '@github-pr Acme/App agent/*',
    [
      'POST github.com/acme/app.git/git-receive-pack push agent/a',
      'POST api.github.com/repos/ACME/app/pulls',
    ],
    ['POST github.com/acme/app.git/git-receive-pack push Agent/a', ...GITHUB_REVIEW, ...GITHUB_DECISIONS],
  ],
  ['@github-review acme/app agent/*', [`${GRAPHQL} createPullRequest`, ...GITHUB_REVIEW], GITHUB_DECISIONS],
  [
    '@gitlab-mr Acme/App agent/*',
    [
      `POST ${MERGE_REQUESTS} field title|description=/label`,
      `POST ${MERGE_REQUESTS}/7/notes field body=plain`,
    ],
    [...GITLAB_REVIEW, ...GITLAB_DECISIONS],
  ],
  [
    '@gitlab-review acme/app agent/*',
    ['POST gitlab.com/acme/app.git/git-receive-pack push agent/a', ...GITLAB_REVIEW],
    GITLAB_DECISIONS,
  ],
  [
    '@codex',
    ['accounts/check', 'config/bundle'].map((path) => `GET chatgpt.com/backend-api/wham/${path}`),
    [
      'POST chatgpt.com/backend-api/wham/tasks',
      'GET chatgpt.com/backend-api/conversations',
      'GET github.com/a/b',
    ],
  ],
  ['@codex, *:443', ['POST github.com/a/b', 'GET raw.githubusercontent.com/a/b'], []],
  ['@codex, @github', ['GET github.com/a/b.git/info/refs', 'GET api.github.com/repos/openai/codex'], []],
  [
    '@gemini',
    ['GET www.googleapis.com/oauth2/v2/userinfo'],
    ['POST www.googleapis.com/upload/drive/v3/files'],
  ],
  [
    '@copilot',
    ['POST api.business.githubcopilot.com/responses', 'POST api.githubcopilot.com/mcp/readonly'],
    [
      'POST api.githubcopilot.com/mcp',
      'POST api.business.githubcopilot.com/agents/tasks',
      'PATCH api.github.com/user',
    ],
  ],
  ['@dockerhub', ['GET index.docker.io/v2/'], ['POST index.docker.io/v2/a/b/blobs/uploads/']],
  [
    '@conda',
    ['GET binstar-cio-packages-prod.s3.amazonaws.com/a'],
    ['PUT binstar-cio-packages-prod.s3.amazonaws.com/a', 'GET other.s3.amazonaws.com/a'],
  ],
  [
    '@github',
    ['GET results-receiver.actions.githubusercontent.com/rest/runs/1/logs'],
    ['POST results-receiver.actions.githubusercontent.com/twirp/a'],
  ],
  [
    '@bedrock eu-west-1',
    ['POST bedrock-runtime.eu-west-1.amazonaws.com/model/m/converse'],
    ['POST bedrock.eu-west-1.amazonaws.com/inference-profiles', 'POST bedrock-runtime.s3.amazonaws.com/a'],
  ],
  [
    '@vertex acme eu',
    [`${VERTEX}/acme/locations/eu/publishers/google/models/m:generateContent`],
    [
      `${VERTEX}/other/locations/eu/publishers/google/models/m:generateContent`,
      `${VERTEX}/acme/locations/eu/customJobs`,
    ],
  ],
  [
    '@azure-openai acme',
    ['POST acme.openai.azure.com/openai/v1/responses'],
    ['POST other.openai.azure.com/openai/v1/responses'],
  ],
];

for (const [egress, needed, refused] of LIMITS)
  test(`${egress} allows what its client needs, and not the requests beside that`, () => {
    assert.deepEqual(passing(egress, [...needed, ...refused]), needed);
  });
