# The rules of weir protect. After a change, run: weir protect --apply FILE

containers:
  blog:
    state: trial
    ingress: []
    egress:
      - backup.example:8000/tcp
  wiki:
    state: learning
    auto: 4d
projects:
  shop:
    state: enforced
    services:
      db:
        ingress:
          - web@shop:80/tcp
        egress:
          - new.example:53/udp
      web:
        ingress: []
        egress:
          - api.example:80/tcp
          - db@shop:80/tcp
