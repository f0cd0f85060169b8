# docker build -f deploy/Dockerfile --build-arg HEADWATER_BUILD_COMMIT=$(git rev-parse HEAD) -t headwater .
# docker run -p 4437:4437 -v headwater:/data -e HEADWATER_ROOT_KEY=... headwater
FROM rust:1.95-trixie AS build
WORKDIR /src
COPY . .
# For `--version`: the context has no git metadata.
ARG HEADWATER_BUILD_COMMIT
RUN cargo build --profile dist --locked --bin headwater
RUN install -d -m 1777 /volume/data

FROM gcr.io/distroless/cc-debian13:nonroot
COPY --from=build /src/target/dist/headwater /usr/local/bin/headwater
# A new volume has the owner and the mode of /data, so any user id can write to it.
COPY --from=build --chown=nonroot:nonroot /volume /
VOLUME /data
EXPOSE 4437
# IPv4 and, where the host has it, IPv6.
ENV HEADWATER_LISTEN=[::]:4437
# Certificates by ACME are kept beside it.
ENV HEADWATER_DATA_DIR=/data/streams
ENV HEADWATER_AUTH=true
HEALTHCHECK --interval=10s --start-period=60s CMD ["/usr/local/bin/headwater", "check", "--role", "any"]
ENTRYPOINT ["/usr/local/bin/headwater"]
CMD ["serve"]
