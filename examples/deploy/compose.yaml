# A server and workers. The workers need a connection string, which the server issues: README.md has the commands.
services:
  server:
    image: taskd
    build: .
    restart: unless-stopped
    environment:
      TASKD_ADVERTISE: server:7400
    volumes:
      - data:/data
    ports:
      - "7400:7400"
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    ulimits:
      nofile: 65536
    stop_grace_period: 20s
    healthcheck:
      test: [CMD, node, -e, "fetch('http://127.0.0.1:7401/readyz').then(({ ok }) => process.exit(ok ? 0 : 1))"]
      interval: 5s
      start_period: 60s

  # Replace the image and the command with those of your own worker.
  worker:
    image: taskd
    command: [node, /opt/taskd/lib/node_modules/taskd/examples/worker.mjs]
    restart: unless-stopped
    environment:
      TASKD_SERVER: ${TASKD_SERVER:-}
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    stop_grace_period: 60s

volumes:
  data:
