# A site with a front and a back network, and a job on an internal network.
services:
  web:
    image: app
    hostname: www
    mac_address: 02:00:00:00:be:ef
    networks: [front]
    ports: ['8080:8000']
    links: ['api:backend']
    extra_hosts: ['host.docker.internal:host-gateway']
    volumes: ['./site:/www:ro']
  api: # port 8000 on both networks, port 9000 on the back network only, 9000/udp on both
    image: app
    command: sh -c 'httpd -p 8000 -h /www; httpd -p 172.30.5.10:9000 -h /www; python3 -c "$$ECHO" & trap exit TERM; wait'
    networks:
      front: { aliases: [orders] }
      back: { ipv4_address: 172.30.5.10 }
    environment:
      # The socket is not connected, so the kernel chooses the source of a reply. socat 1.8.1 would answer only once.
      ECHO: |
        import socket
        server = socket.socket(type=socket.SOCK_DGRAM)
        server.bind(('', 9000))
        while True: server.sendto(*server.recvfrom(99))
    ports: ['9000:9000/udp']
    volumes: ['./site:/www:ro']
  db:
    image: app
    networks: [back]
    sysctls: { net.ipv6.conf.all.disable_ipv6: 1 }
    volumes: ['./site:/www:ro']
  job:
    image: app
    networks: [closed]
  printer: # clients find it by mDNS's group, or by broadcast
    image: app
    command: socat UDP4-RECVFROM:5353,ip-add-membership=224.0.0.251:eth0,fork PIPE
    networks: [front]
  replica:
    image: app
    scale: 3
    networks: [front]
    volumes: ['./site:/www:ro']

networks:
  front:
  back:
    ipam: { config: [{ subnet: 172.30.5.0/24 }] }
  closed:
    internal: true
