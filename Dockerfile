# A static binary, its licenses and the public CA certificates in an empty image, run by an
# unprivileged user. The agent applies CONSUL_LOCAL_CONFIG, CONSUL_BIND_INTERFACE and
# CONSUL_CLIENT_INTERFACE itself, so the image needs no entry point script.
#
#   docker build -t muster .
#   docker run --rm -p 8500:8500 -p 8600:8600/udp muster agent -dev -client=0.0.0.0

ARG BASE=golang:1.26
FROM ${BASE} AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
RUN CGO_ENABLED=0 go build -trimpath -tags disable_pgv -ldflags='-s -w' -o /out/muster ./cmd/muster
RUN sh packaging/licenses >/out/licenses
# The final image has no shell, so its directories are created here.
RUN mkdir -p /out/data /out/config /out/root/tmp && chmod 1777 /out/root/tmp

# packaging/image builds this stage alone, and supplies the files of the build stage itself.
FROM scratch
COPY --from=build --chown=10001:10001 /out/data /data
COPY --from=build --chown=10001:10001 /out/config /config
# COPY keeps the modes of a directory's contents, but not of the directory itself.
COPY --from=build /out/root/ /
# HTTPS checks and auth methods verify servers against these roots.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
COPY --from=build /out/licenses /licenses
COPY --from=build /out/muster /muster
USER 10001:10001
VOLUME /data
EXPOSE 8500 8600 8600/udp 8300 8301 8301/udp 8302 8302/udp
HEALTHCHECK --interval=10s --timeout=6s --start-period=20s CMD ["/muster", "health"]
STOPSIGNAL SIGTERM
ENTRYPOINT ["/muster"]
CMD ["agent", "-data-dir=/data", "-config-dir=/config", "-server", "-bootstrap-expect=1", "-client=0.0.0.0"]
