# An image of Thalweg, from a checkout: docker build -f packaging/Dockerfile -t thalweg:VERSION .
# `make dist` makes a smaller one without Docker.
FROM rust:1.100-bookworm AS build
RUN apt-get update && apt-get install -y --no-install-recommends libclang-14-dev && rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY . .
# One build each, so that the node's dependencies do not get the features that DataFusion asks for.
RUN cargo build --release --locked -p thalweg \
  && cargo build --release --locked -p thalweg-sql-cli \
  && strip --strip-debug -o /thalweg target/release/thalweg && strip --strip-debug -o /thalweg-sql target/release/thalweg-sql

FROM debian:bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends libstdc++6 ca-certificates && rm -rf /var/lib/apt/lists/* \
  && install -d -o 65532 -g 65532 /data
COPY --from=build /thalweg /thalweg-sql /usr/bin/
USER 65532:65532
EXPOSE 4567
# For containers with THALWEG_DEV=1, which run `dev` without a command. It checks no others.
HEALTHCHECK --interval=5s --start-period=120s CMD ["/usr/bin/thalweg", "dev", "health", "--if-enabled"]
ENTRYPOINT ["/usr/bin/thalweg"]
