/** Built-in presets with their clients. A test is skipped if its client is not in PATH. */
import assert from 'node:assert/strict';
import type { IncomingMessage } from 'node:http';
import { join } from 'node:path';
import { httpsLab, setSecret } from './https-lab.ts';
import { json, lacks, type Pages, redirect, type Reply, StandIns } from './preset-lab.ts';
import * as registry from './preset-registries.ts';

const lab = httpsLab('presets');
const sites = new StandIns(lab);

interface Case {
  /** A command that fails without the client. */
  needs: string;
  pages: () => Pages;
  /** `! COMMAND || exit 1` is for what must be denied. */
  script: string;
  output: RegExp;
  /** The only requests that may arrive besides GET and HEAD. */
  writes?: string[];
  /** One more that only some versions of the client send. */
  mayWrite?: string;
}

function check(
  preset: string,
  title: string,
  { needs, pages, script, output, writes = [], mayWrite }: Case,
): void {
  lab.test(`${preset}: ${title}`, async (_host, context) => {
    const reason = await lacks(needs);
    if (reason !== undefined) return context.skip(reason);
    await sites.serve(pages());
    assert.match(await sites.run(preset, script), output);
    assert.deepEqual(
      sites.writes.filter((each) => each !== mayWrite),
      writes,
    );
  });
}

const PROJECT = `echo '{"name": "mine", "version": "1.0.0", "license": "MIT"}' >package.json`;
const AUDIT = '-/npm/v1/security';

check('@npm', 'npm installs a scoped package and audits it, but cannot publish', {
  needs: 'command -v npm',
  pages: () => registry.npmPages('registry.npmjs.org'),
  script: `${PROJECT}; export npm_config_globalconfig=/home/none
    npm install @acme/hello; node -r @acme/hello -e ''; npm audit
    ! npm publish --//registry.npmjs.org/:_authToken=t || exit 1`,
  output: /^hello$.*found 0 vulnerabilities.*403 Forbidden - PUT/ms,
  writes: [`POST registry.npmjs.org/${AUDIT}/advisories/bulk`],
});

for (const [client, host] of [
  ['yarn', 'registry.yarnpkg.com'],
  ['pnpm', 'registry.npmjs.org'],
] as const)
  check('@npm', `${client} installs a scoped package and audits it`, {
    needs: `command -v ${client}`,
    pages: () => registry.npmPages(host),
    script: `${PROJECT}; export npm_config_globalconfig=/home/none
      ${client} add @acme/hello; node -r @acme/hello -e ''; ${client} audit`,
    output: /^hello$.*vulnerabilities found/ms,
    writes: [`POST ${host}/${AUDIT}/audits`],
    mayWrite: `POST ${host}/${AUDIT}/audits/quick`,
  });

for (const client of ['python3 -m pip', 'uv pip'])
  check('@pypi', `${client} installs a wheel`, {
    needs: `${client} --help`,
    pages: registry.pypiPages,
    script: `${client} install --target . hello; python3 -m hello`,
    output: /^hello$/m,
  });

check('@pypi', 'twine cannot upload', {
  needs: 'command -v twine',
  pages: registry.pypiPages,
  script: `curl -fsSO https://${registry.WHEEL}
    for host in upload.pypi.org pypi.org; do
      ! twine upload -u a -p b --repository-url https://$host/legacy/ *.whl || exit 1
    done`,
  output: /Failed to resolve\s+'upload.pypi.org'.*403 Forbidden/s,
});

const GO = registry.goPages();
check('@go', "go downloads a module from the proxy's bucket and verifies it, but reaches no other bucket", {
  needs: 'command -v go',
  pages: () => GO.pages,
  script: `GOSUMDB='${GO.key}' go mod download -json acme.example/hello@v1.0.0
    ls ~/go/pkg/mod/cache/download/sumdb
    curl -s -w '%{http_code}' -o /dev/null https://storage.googleapis.com/proxy-golang-org-prod-2/a`,
  output: /"Sum": "h1:.*^sum.golang.org\n403$/ms,
});

check('@cargo', 'cargo fetches and searches a crate, but cannot publish', {
  needs: 'cargo --version',
  pages: registry.cargoPages,
  script: `cargo init --vcs none --name mine; cargo add hello; cargo fetch; cargo search hello
    ! CARGO_REGISTRY_TOKEN=t cargo publish --no-verify || exit 1`,
  output: /Downloaded hello v1.0.0.*hello = "1.0.0".*Uploading.*403/s,
});

const JAVA_TRUST = `csplit -szf root /etc/ssl/certs/ca-certificates.crt /BEGIN/ '{*}'
  keytool -importcert -noprompt -keystore /home/roots -storepass secret -file $(ls -v root* | tail -1)
  export JAVA_TOOL_OPTIONS='-Djavax.net.ssl.trustStore=/home/roots -Djavax.net.ssl.trustStorePassword=secret'`;

check('@maven', 'mvn downloads from Maven Central', {
  needs: 'command -v mvn',
  pages: registry.mavenPages,
  script: `${JAVA_TRUST}; echo '<settings/>' >settings.xml
    echo '<project><modelVersion>4.0.0</modelVersion><artifactId>mine</artifactId>
      <parent><groupId>acme</groupId><artifactId>parent</artifactId><version>1</version></parent></project>' >pom.xml
    mvn -B -gs settings.xml validate`,
  output: /Downloaded from central.*BUILD SUCCESS/s,
});

check('@maven', 'gradle downloads from Maven Central and the plugin portal, but cannot publish', {
  needs: 'command -v gradle',
  pages: registry.mavenPages,
  script: `${JAVA_TRUST}; echo "
      plugins { id 'maven-publish' }
      repositories { mavenCentral(); gradlePluginPortal() }
      configurations { used }
      dependencies { used 'acme:parent:1', 'acme:plugin:1' }
      println 'resolved ' + configurations.used.resolvedConfiguration.firstLevelModuleDependencies.size()
      publishing {
        publications { mine(MavenPublication) { groupId = 'acme'; version = '1' } }
        repositories { maven { url = 'https://repo.maven.apache.org/maven2' } }
      }" >build.gradle
    ! gradle --no-daemon publish || exit 1`,
  output: /resolved 2.*Could not PUT.*403/s,
});

for (const url of [
  'http://deb.debian.org/debian',
  'https://deb.debian.org/debian',
  'http://archive.ubuntu.com/ubuntu',
])
  check('@apt', `apt downloads a package from ${url}`, {
    needs: 'command -v apt-get',
    pages: () => registry.aptPages(url.replace(/.*\/\//, '')),
    script: `mkdir -p /etc/apt/{apt.conf,preferences}.d /var/lib/apt/lists/partial /var/cache/apt/archives/partial
      echo 'APT::Sandbox::User root; Acquire::IndexTargets::deb::Packages::Optional true;' >/etc/apt/apt.conf
      echo 'deb [trusted=yes arch=all] ${url} stable main' >/etc/apt/sources.list
      apt-get update; apt-get download hello; ls
      curl -s -w '%{http_code}' -o /dev/null -T hello_1_all.deb ${url}/`,
    output: /^hello_1_all.deb\n403$/m,
  });

const APK_INDEX = 'dl-cdn.alpinelinux.org/alpine/v3.22/main/x86_64/APKINDEX.tar.gz';
check('@apk', "curl downloads Alpine's index with and without TLS, but cannot upload", {
  needs: 'command -v curl',
  pages: () => ({ [APK_INDEX]: { body: 'index ' } }),
  script: `curl -fsS http{,s}://${APK_INDEX}; curl -s -w '%{http_code}' -o /dev/null -d a https://${APK_INDEX}`,
  output: /^index index 403$/,
});

const REPOSITORY = 'github.com/acme/app.git';
const COMMIT = 'git -c user.name=a -c user.email=a@a commit -q --allow-empty -m b';

check('@github', 'git clones and fetches but cannot push, and the API only reads', {
  needs: 'command -v git',
  pages: () => ({
    ...registry.gitPages(REPOSITORY, join(lab.outside.folder, 'app'), 'hello\n'),
    'github.com/acme/app/releases/download/v1/a': redirect('https://release-assets.githubusercontent.com/a'),
    'release-assets.githubusercontent.com/a': { body: 'release ' },
    'api.github.com/repos/acme/app': { body: 'api ' },
  }),
  script: `git clone -q https://${REPOSITORY} .; git fetch; cat hello; ${COMMIT}; ! git push || exit 1
    curl -fsSL https://github.com/acme/app/releases/download/v1/a https://api.github.com/repos/acme/app
    curl -s -w '%{http_code}' -o /dev/null -d {} https://api.github.com/graphql`,
  output: /^hello$.*\[remote rejected\] .* \(denied by weir\).*^release api 403$/ms,
  writes: [`POST ${REPOSITORY}/git-upload-pack`],
});

check('@github', 'gh reads with GraphQL, but cannot change anything', {
  needs: 'command -v gh',
  pages: () => ({
    'api.github.com/graphql': (_, body) => {
      assert.doesNotMatch(body.toString(), /mutation/);
      const issue = { __typename: 'Issue', id: 'I_1', number: 1, title: 'a <b> & c', state: 'OPEN' };
      const issues = { totalCount: 1, nodes: [issue], pageInfo: { hasNextPage: false } };
      return json({
        data: { repository: { id: 'R_1', name: 'app', hasIssuesEnabled: true, issue, issues } },
      });
    },
  }),
  script: `export GH_TOKEN=t GH_REPO=acme/app; gh issue list --json title; gh repo view acme/app --json name
    ! gh issue close 1 || exit 1; ! gh api graphql -f query='mutation { a }' || exit 1`,
  output: /"title":"a .*"name":"app".*GraphQL: weir: .*\(mutation closeIssue\).*\(mutation a\).*HTTP 403/s,
  writes: ['POST api.github.com/graphql'],
});

lab.test(
  "@conda: micromamba trusts a sandbox's CA, and installs a package from the channels' bucket",
  async (_host, context) => {
    const reason = await lacks('command -v micromamba && command -v zstd');
    if (reason !== undefined) return context.skip(reason);
    await sites.serve(registry.condaPages());
    const script = 'micromamba create --no-rc -qy -p /home/env -c acme hello; cat /home/env/hello';
    assert.match(await sites.runInSandbox(['--allow', '@conda', '--fail-on-denied'], script), /installed$/);
  },
);

check('@github', 'gh reads the log of a workflow run', {
  needs: 'command -v gh',
  pages: registry.workflowPages,
  script: `GH_TOKEN=t gh run view 1 --log -R acme/app
    curl -s -w '%{http_code}' -o /dev/null -d a https://results-receiver.actions.githubusercontent.com/twirp/a`,
  output: /^build\t.*hello\n403$/m,
});

check('@github', 'git lfs downloads an object, but cannot upload one', {
  needs: 'git lfs version',
  pages: () => {
    const oid = registry.sha256('large').toString('hex');
    const pointer = `version https://git-lfs.github.com/spec/v1\noid sha256:${oid}\nsize 5\n`;
    const link = { href: 'https://github-cloud.githubusercontent.com/object' };
    const batch = JSON.stringify({ objects: [{ oid, size: 5, actions: { download: link, upload: link } }] });
    return {
      ...registry.gitPages(REPOSITORY, join(lab.outside.folder, 'lfs'), pointer),
      [`${REPOSITORY}/info/lfs/objects/batch`]: {
        headers: { 'content-type': 'application/vnd.git-lfs+json' },
        body: batch,
      },
      'github-cloud.githubusercontent.com/object': { body: 'large' },
    };
  },
  script: `git clone -q https://${REPOSITORY} .; git lfs smudge <hello; echo
    ! git -c lfs.locksverify=false lfs push --all origin || exit 1`,
  output: /^large$.*Authorization error/ms,
  writes: [`POST ${REPOSITORY}/git-upload-pack`, `POST ${REPOSITORY}/info/lfs/objects/batch`],
});

check('@huggingface', 'huggingface_hub downloads from the CDN and from Xet, but cannot upload', {
  needs: 'python3 -c "import huggingface_hub, hf_xet"',
  pages: registry.hubPages,
  script: `python3 -c 'import huggingface_hub as hub
files = [open(hub.hf_hub_download("acme/model", name)).read() for name in ("lfs", "xet")]
print("got", *files, hub.get_paths_info("acme/model", ["lfs"])[0].size)'
    echo a >a; ! HF_TOKEN=t hf upload acme/model a || exit 1`,
  output: /got hello hello 5.*403/s,
  writes: ['POST huggingface.co/api/models/acme/model/paths-info/main'],
});

for (const [name, call, path] of [
  ['openai', 'OpenAI(api_key="k").chat.completions.create(', 'api.openai.com/v1/chat/completions'],
  ['anthropic', 'Anthropic(api_key="k").messages.create(max_tokens=1, ', 'api.anthropic.com/v1/messages'],
] as const)
  check(`@${name}`, "the vendor's library for Python gets an answer", {
    needs: `python3 -c "import ${name}"`,
    pages: () => ({ [path]: json({ id: 'answer' }) }),
    script: `python3 -c 'import ${name}; print(${name}.${call}model="m", messages=[]).id)'`,
    output: /^answer$/m,
    writes: [`POST ${path}`],
  });

lab.test(
  "@azure-openai: OpenAI's library for Python needs only the recipe, and the key reaches one resource",
  async (host, context) => {
    const reason = await lacks('python3 -c "import openai"');
    if (reason !== undefined) return context.skip(reason);
    const page = ({ headers }: IncomingMessage): Reply => json({ id: headers['api-key'] });
    await sites.serve({
      'acme.openai.azure.com/openai/deployments/m/chat/completions': page,
      'other.openai.azure.com/*': page,
    });
    await setSecret(host, 'azure', 'key-4711', '--for', '@azure-openai acme');
    const script = `python3 -c 'import openai
print(openai.AzureOpenAI(api_version="2024-10-21").chat.completions.create(model="m", messages=[]).id)'
    curl -s https://other.openai.azure.com/openai/v1/models`;
    const options = [
      '--allow',
      '@azure-openai acme',
      '--allow',
      'other.openai.azure.com:443',
      '--secret',
      'azure',
    ];
    assert.match(await sites.runInSandbox(options, script), /^key-4711\n\{\}$/);
  },
);
