# The image for templates/compose and templates/kubernetes. In a clone of the repository:
#   docker build -f templates/container/Dockerfile -t openaurora .
# The package is built in the first stage, for the processor of the image: the host needs no Node.js.
FROM node:24-bookworm AS build
WORKDIR /source
COPY . .
RUN npm ci --ignore-scripts && npm run build && npm pack --ignore-scripts

FROM node:24-bookworm
COPY --from=build /source/openaurora-*.tgz /tmp/
# PostgreSQL 18 comes from the project's own repository. Its Debian package creates a cluster, which is not wanted here.
RUN mkdir -p /etc/postgresql-common && echo 'create_main_cluster = false' > /etc/postgresql-common/createcluster.conf \
 && apt-get update && apt-get install --yes --no-install-recommends tini postgresql-common \
 && /usr/share/postgresql-common/pgdg/apt.postgresql.org.sh -y \
 && apt-get install --yes --no-install-recommends postgresql-18 && rm -rf /var/lib/apt/lists/* \
 && npm install --global --ignore-scripts /tmp/openaurora-*.tgz && rm /tmp/openaurora-*.tgz \
 && install -d -o node -g node /data /tokens \
 && ln -s "$(npm root --global)/openaurora/templates/container/member.sh" /usr/local/bin/openaurora-member
USER node
VOLUME /data
WORKDIR /data
# tini: daemons are detached, and process 1 must reap those that end.
ENTRYPOINT ["tini", "--", "openaurora-member"]
