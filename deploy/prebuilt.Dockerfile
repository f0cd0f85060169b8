# Takes a finished binary. scripts/package adds the last stage of deploy/Dockerfile.
FROM scratch AS build
# Docker's classic builder leaves it empty. The default is the machine that has made the packages.
ARG TARGETARCH
COPY ${TARGETARCH:-@NATIVE@}/headwater /src/target/dist/headwater
# Without a shell, only an archive gives each builder an empty folder with its mode.
ADD volume.tar /volume/
