# The image of one node. Build it from the root of a checkout:
#
#   docker build -f deploy/Dockerfile -t kvorum .
#   docker run --init -e KVORUM_PASSWORD -p 7001:7001 -v kvorum:/data kvorum
#
# The container starts without downloads and writes only to /data, so its root may be read-only.

FROM node:26-slim AS build
WORKDIR /build
COPY package.json package-lock.json ./
COPY src/package.json src/
RUN npm ci --ignore-scripts --no-audit --no-fund
COPY bin bin
COPY scripts scripts
COPY src src
RUN node scripts/build.js dist/program

FROM node:26-slim
WORKDIR /opt/kvorum
COPY package.json ./
COPY bin/kvorum.js bin/node-version.js bin/parent.js bin/
COPY --from=build /build/dist dist
RUN ln -s /opt/kvorum/bin/kvorum.js /usr/local/bin/kvorum && mkdir /data && chown node:node /data
USER node
VOLUME /data
ENV KVORUM_DATA=/data \
    KVORUM_LISTEN=0.0.0.0:7001 \
    KVORUM_HTTP=0.0.0.0:8001 \
    KVORUM_PEER=127.0.0.1:9001
EXPOSE 7001 8001 9001
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s --start-interval=1s \
  CMD ["node", "-e", "fetch('http://127.0.0.1:8001/readyz').then(({ ok }) => process.exit(ok ? 0 : 1), () => process.exit(1))"]
ENTRYPOINT ["kvorum"]
CMD ["start"]
