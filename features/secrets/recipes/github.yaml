# A token of GitHub, for gh, the API and git over HTTPS
variables: [GH_TOKEN, GITHUB_TOKEN]
send:
  - for: [api.github.com, uploads.github.com, raw.githubusercontent.com]
    header: 'Authorization: Bearer {}'
  # git and Git LFS take the token only as a password
  - for: 'github.com/[^/]+/[^/]+/(info/refs|git-upload-pack|git-receive-pack|info/lfs/.*)'
    basic: x-access-token
