# An access token of gitlab.com, for glab, the API and git over HTTPS
variables: [GITLAB_TOKEN]
send:
  - for: 'gitlab.com/api/.*'
    header: 'PRIVATE-TOKEN: {}'
  - for: 'gitlab.com/.+/(info/refs|git-upload-pack|git-receive-pack|info/lfs/.*)'
    basic: oauth2
