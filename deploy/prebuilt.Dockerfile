# Takes a finished binary. scripts/package adds the last stage of deploy/Dockerfile.
FROM scratch AS build
ARG TARGETARCH
COPY $TARGETARCH/headwater /src/target/dist/headwater
# Creates the folder without a shell.
WORKDIR /data
