# A static binary, its licenses and the public CA certificates in an empty image, run by an
# unprivileged user. The agent applies CONSUL_LOCAL_CONFIG, CONSUL_BIND_INTERFACE and
# CONSUL_CLIENT_INTERFACE itself, so the image needs no entry point script.
#
#   docker build -t muster .
#   docker run --rm -p 8500:8500 -p 8600:8600/udp muster agent -dev -client=0.0.0.0
#
# The target "shell" also has a shell, curl and an init process:
#
#   docker build --target shell -t muster:shell .

ARG BASE=golang:1.27.5
# An image with apt-get, or any image that already has a shell, curl and tini.
ARG SHELL_BASE=debian:13-slim
FROM ${BASE} AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
RUN CGO_ENABLED=0 go build -trimpath -tags disable_pgv -ldflags='-s -w' -o /out/muster ./cmd/muster
RUN sh packaging/licenses >/out/licenses
RUN sh packaging/image-files /out

# Apart from the entry point, this stage has the settings of the last one.
# BuildKit and Buildah skip it for the default image. Docker's legacy builder builds and discards it.
FROM ${SHELL_BASE} AS shell
RUN command -v curl && command -v tini || \
    { apt-get update && apt-get install -y --no-install-recommends curl tini && rm -rf /var/lib/apt/lists/*; }
COPY --from=build --chown=10001:10001 /out/data /data
COPY --from=build --chown=10001:10001 /out/config /config
COPY --from=build --chown=10001:10001 /out/consul /consul
COPY --from=build /out/root/default.hcl /default.hcl
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
COPY --from=build /out/licenses /licenses
COPY --from=build /out/muster /muster
RUN ln -s /muster /bin/muster && ln -s /muster /bin/consul
ENV MUSTER_IMAGE_ROOT=/
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
USER 10001:10001
VOLUME /data
EXPOSE 8500 8600 8600/udp 8300 8301 8301/udp 8302 8302/udp
HEALTHCHECK --interval=10s --timeout=6s --start-period=20s CMD ["/muster", "health"]
STOPSIGNAL SIGTERM
# With -s, tini also works below another init process, as with "docker run --init".
ENTRYPOINT ["tini", "-s", "--", "/muster"]
CMD ["agent", "-config-file=/default.hcl", "-config-dir=/consul/config", "-config-dir=/config", "-server", "-bootstrap-expect=1", "-client=0.0.0.0"]

# The default image, which must remain the last stage.
# packaging/image builds this stage alone, and supplies the files of the build stage itself.
FROM scratch
COPY --from=build --chown=10001:10001 /out/data /data
COPY --from=build --chown=10001:10001 /out/config /config
# A new volume gets the owner of the directory on which it is mounted.
COPY --from=build --chown=10001:10001 /out/consul /consul
# COPY keeps the modes of a directory's contents, but not of the directory itself.
COPY --from=build /out/root/ /
# HTTPS checks and auth methods verify servers against these roots.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
COPY --from=build /out/licenses /licenses
COPY --from=build /out/muster /muster
# Every agent reads /consul/config and /config, and has a default data directory.
ENV MUSTER_IMAGE_ROOT=/
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
USER 10001:10001
# /consul/data is not declared, because the agent uses it if a volume is mounted there.
VOLUME /data
EXPOSE 8500 8600 8600/udp 8300 8301 8301/udp 8302 8302/udp
HEALTHCHECK --interval=10s --timeout=6s --start-period=20s CMD ["/muster", "health"]
STOPSIGNAL SIGTERM
ENTRYPOINT ["/muster"]
CMD ["agent", "-config-file=/default.hcl", "-config-dir=/consul/config", "-config-dir=/config", "-server", "-bootstrap-expect=1", "-client=0.0.0.0"]
