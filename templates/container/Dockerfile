# One host of a cluster, or a whole cluster for a laptop or a CI job: see docs/operate/SERVICE.md. In a clone of the repository:
#   docker build -f templates/container/Dockerfile -t openaurora .

# The package is built for the processor of the image: the host needs no Node.js.
FROM node:26-bookworm AS build
WORKDIR /source
COPY package.json package-lock.json ./
RUN npm ci --ignore-scripts
COPY . .
RUN npm run build && npm pack --ignore-scripts

FROM node:26-bookworm
# PostgreSQL comes from the project's own repository. Its Debian package creates a cluster, which is not wanted here.
# en_US.UTF-8 is the locale of PostgreSQL's image, which its dumps name.
# Without the argument, that package would ask whether to keep our file, and wait for an answer.
ARG DEBIAN_FRONTEND=noninteractive
# For PostgreSQL 19, add: --build-arg PG_MAJOR=19
ARG PG_MAJOR=18
RUN mkdir -p /etc/postgresql-common && echo 'create_main_cluster = false' > /etc/postgresql-common/createcluster.conf \
 && apt-get update && apt-get install --yes --no-install-recommends tini postgresql-common locales xz-utils zstd \
 && localedef -i en_US -f UTF-8 en_US.UTF-8 \
 && /usr/share/postgresql-common/pgdg/apt.postgresql.org.sh -y \
 && apt-get install --yes --no-install-recommends "postgresql-$PG_MAJOR" "postgresql-$PG_MAJOR-pgvector" && rm -rf /var/lib/apt/lists/*
COPY --from=build /source/openaurora-*.tgz /tmp/
# client.sh gives PostgreSQL's clients their PGHOST, PGPORT and PGUSER.
RUN npm install --global --ignore-scripts /tmp/openaurora-*.tgz && rm /tmp/openaurora-*.tgz \
 && install -d -o node -g node /data && install -d /docker-entrypoint-initdb.d \
 && install "$(npm root --global)/openaurora/templates/container/entrypoint.sh" /usr/local/bin/openaurora-entrypoint \
 && for name in psql pg_isready pg_dump pg_dumpall pg_restore pg_basebackup pgbench createdb dropdb createuser dropuser vacuumdb reindexdb; do \
      install "$(npm root --global)/openaurora/templates/container/client.sh" "/usr/local/bin/$name" || exit 1; done
# The account node, by number: Kubernetes cannot tell from a name that it is not root.
USER 1000:1000
ENV AURORA_HOME=/data/cluster AURORA_LISTEN=0.0.0.0 AURORA_PLAIN_HTTP=on LANG=C.UTF-8
VOLUME /data
WORKDIR /data
# Writers, readers, health and metrics, the API, Neon's driver.
EXPOSE 6432 6433 6480 8080 4444
HEALTHCHECK --interval=5s --timeout=5s --start-period=10m \
  CMD curl --silent --fail-with-body "http://127.0.0.1:${AURORA_HTTP_PORT:-6480}/ready"
# tini: daemons are detached, and process 1 must reap those that end.
ENTRYPOINT ["tini", "--", "openaurora-entrypoint"]
CMD ["aurora", "serve"]
