# A token of Hugging Face, for the Hub, inference and git over HTTPS
variables: [HF_TOKEN]
send:
  - for: ['huggingface.co/(api/.*|.+/(resolve|raw|info/lfs)/.*)', router.huggingface.co]
    header: 'Authorization: Bearer {}'
  - for: 'huggingface.co/.+/(info/refs|git-upload-pack|git-receive-pack)'
    basic: hf_user
