# The image of one node. Build it with Docker 25 or newer, from the root of a checkout or of the
# installed package:
#
#   cd "$(kvorum docs --path deploy)/.."
#   docker build -f deploy/Dockerfile -t kvorum .
#   export KVORUM_PASSWORD=$(openssl rand -hex 32)
#   docker run --init -e KVORUM_PASSWORD -p 7001:7001 -v kvorum:/data kvorum
#
# A node of a cluster needs more variables: docs/operating/install.md#containers
#
# Add -e KVORUM_PROCESSES=auto to serve from all cores. Cluster clients then also need the ports
# 7011, 7021 and so on (docs/operating/processes.md).
#
# The container starts without downloads and writes only to /data, so its root may be read-only.

FROM node:26-slim AS build
WORKDIR /build
COPY . .
# The package is already built, and has no sources.
RUN if [ -d src ]; then npm ci --ignore-scripts --no-audit --no-fund && node scripts/build.js; fi
RUN mkdir image && cp -R --parents package.json LICENSE *.md dist docs examples deploy \
    bin/descriptors.js bin/kvorum.js bin/node-version.js bin/parent.js bin/start-settings.js image
# The files keep the modes of the build context, which a strict umask makes private to their owner.
RUN chmod -R a+rX image

FROM node:26-slim
WORKDIR /opt/kvorum
COPY --from=build /build/image .
RUN ln -s /opt/kvorum/bin/kvorum.js /usr/local/bin/kvorum && mkdir /data && chown node:node /data
USER node
VOLUME /data
ENV KVORUM_DATA=/data \
    KVORUM_LISTEN=[::]:7001 \
    KVORUM_HTTP=[::]:8001 \
    KVORUM_PEER=auto
EXPOSE 7001 8001 9001 10001 11001
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s --start-interval=1s \
  CMD ["node", "/opt/kvorum/deploy/healthcheck.js"]
ENTRYPOINT ["kvorum"]
CMD ["start"]
