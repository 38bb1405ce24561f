/**
 * The version of each built-in preset, under the release that last changed it. An upgrade changes a preset for running
 * containers too, so users must be told. After a change, move the preset to the next release with its new version, and
 * describe the change under "Presets" in CHANGELOG.md. A release without a heading there stands for "Unreleased".
 */
export const PRESET_VERSIONS: Record<string, Record<string, string>> = {
  '0.5.0': {
    'github-pr': '7dd6c4ac',
    'github-review': 'acf1d187',
    'gitlab-mr': '2796a374',
    'gitlab-review': 'f0c763fd',
  },
  '0.4.0': {
    'azure-openai': '6d90a47e',
    bedrock: '49be1411',
    claude: 'c8d7c928',
    codex: '26ea5e48',
    composer: 'cb59e1f5',
    conda: '6c0b7ce6',
    copilot: 'c40b27e3',
    dockerhub: 'c1858766',
    gemini: '53f64f54',
    github: 'f1326075',
    gitlab: '6a090aa8',
    vertex: 'c4c4143f',
  },
  '0.3.0': {
    ghcr: 'e6706315',
    npm: '0eee3df2',
    nuget: '3b057535',
    playwright: 'dba7d22a',
    pypi: '79de3562',
    rubygems: '3d979956',
  },
  '0.2.0': {
    anthropic: '07e8376e',
    apk: '6aff222d',
    apt: 'a05a294f',
    cargo: '8ddfb230',
    go: 'ac971c5a',
    huggingface: 'bac00057',
    maven: 'c81af50c',
    openai: 'bdbe5bc1',
  },
};
