# syntax=docker/dockerfile:1
# Builds the binary and puts it alone into an image: no shell, not root, and it works with a read-only root.

# deploy/build-image replaces this stage by the files of a release, whose binary is faster.
FROM rust:1.100-slim-bookworm AS build
WORKDIR /src
COPY . .
RUN cargo build --locked --release --package streamkeeper-cli \
    && mkdir -p /out/data \
    && cp target/release/streamkeeper LICENSE crates/cli/LICENSE-THIRD-PARTY /out

FROM gcr.io/distroless/cc-debian13:nonroot
COPY --from=build /out/streamkeeper /usr/local/bin/streamkeeper
COPY --from=build /out/LICENSE /out/LICENSE-THIRD-PARTY /usr/share/doc/streamkeeper/
COPY --from=build --chown=nonroot:nonroot /out/data /data
# The user `nonroot`, as a number: Kubernetes must see that it is not root.
USER 65532
VOLUME /data
EXPOSE 4437
# The server listens on every interface, so it starts only with --keys, --jwks or --anonymous.
# These variables override a configuration file. To change one, set the variable or use its flag.
ENV STREAMKEEPER_LISTEN=:4437 \
    STREAMKEEPER_ADMIN_LISTEN=127.0.0.1:4438 \
    STREAMKEEPER_DATA_DIR=/data
# On a full disk the container remains healthy, because clients must still read and delete. `doctor` reports that state.
# Health needs no credential there, and no certificate. If you move the admin listener, give the container a health check
# with its port (--health-cmd).
HEALTHCHECK --interval=10s --timeout=5s --start-period=30s \
    CMD ["/usr/local/bin/streamkeeper", "probe", "healthy", "http://127.0.0.1:4438"]
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/local/bin/streamkeeper"]
