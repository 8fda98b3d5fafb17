# From the root of the repository: docker build -f deploy/image/Dockerfile -t chronik .
# With --build-arg SOURCE_COMMIT=$(git rev-parse --short=12 HEAD), --version names the commit.
FROM docker.io/library/rust:1.100-bookworm AS build
WORKDIR /source
COPY . .
ARG SOURCE_COMMIT
RUN CARGO_PROFILE_DIST_DEBUG=0 cargo build --profile dist --locked -p chronik-server \
    && install target/dist/chronik-server /chronik-server

# Testcontainers starts Kafka by scripts, so the image needs sh and bash, and must have no ENTRYPOINT.
FROM docker.io/library/debian:bookworm-slim
# The authorities that issuers of tokens and S3 are checked with.
RUN apt-get update && apt-get install --yes --no-install-recommends ca-certificates && rm -rf /var/lib/apt/lists/*
COPY --from=build /chronik-server /usr/bin/chronik-server
COPY deploy/image/kafka /etc/kafka/docker
COPY deploy/image/confluent /etc/confluent/docker
# User and paths are those of apache/kafka. Group 0 is for platforms that choose the user themselves.
# Testcontainers for Go and Python edits the scripts in /etc/confluent/docker, and that for Rust writes one to /opt/kafka.
RUN ln -sf chronik-server /usr/bin/chronik \
    && ln -sf /etc/kafka/docker/run /etc/confluent/docker/run \
    && ln -sf /etc/kafka/docker/run /etc/confluent/docker/launch \
    && useradd --uid 1000 --user-group --home-dir /var/lib/kafka appuser \
    && mkdir -p /var/lib/kafka/data /mnt/shared/config /opt/kafka \
    && chown -R 1000:0 /var/lib/kafka /etc/confluent/docker /opt/kafka \
    && chmod -R g=u /var/lib/kafka /etc/confluent/docker /opt/kafka
# When the server knows that it is in a container, it answers the health check.
ENV container=oci
# Whoever publishes a port decides who reaches it.
ENV CHRONIK_BIND_ALL_ENABLE=true
USER 1000:1000
WORKDIR /var/lib/kafka/data
VOLUME /var/lib/kafka/data
EXPOSE 9092 9990
HEALTHCHECK --interval=5s --timeout=5s --start-period=60s CMD ["/etc/kafka/docker/ready"]
CMD ["/etc/kafka/docker/run"]
