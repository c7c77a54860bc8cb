# Builds three images: `docker build --target server .`, `--target operator`, and `--target etcd`, which
# replaces etcd's image under kubeadm. `make image` builds the same images without Docker.
# hack/test/install/dockerfile_test.go tests these stages.

FROM golang:1.26-trixie AS source
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY Makefile LICENSE ./
COPY hack hack
ENV GOFLAGS=-trimpath
# The files that all images have. COPY keeps the mode of a directory only below the one that it names.
RUN cp -R hack/build/image base-root && mkdir -m 1777 base-root/tmp

FROM source AS server-build
COPY server/store/engine/rocksdb/include server/store/engine/rocksdb/include
RUN make static-packages
COPY server server
RUN make server-image-files
# Put the binary on PATH, for `kubectl exec store-0 -- metastore ctl ...`.
RUN mkdir -p path/usr/local/bin && ln -s /metastore path/usr/local/bin/metastore
# These are hard links, because Kubespray copies the programs out of the image.
RUN mkdir -p etcd-root/usr/local/bin && cp bin/metastore etcd-root && \
    for name in etcd etcdctl etcdutl metastore; do ln etcd-root/metastore etcd-root/usr/local/bin/$name; done

FROM source AS operator-build
COPY api api
COPY server/rpc/metastorepb server/rpc/metastorepb
COPY operator operator
RUN make operator-image-files

FROM scratch AS server
COPY --from=source /src/base-root /
COPY --from=server-build /src/bin/metastore /metastore
COPY --from=server-build /src/dist/licenses/metastore /licenses
COPY --from=server-build /src/path /
USER 65532:65532
ENTRYPOINT ["/metastore"]

# Like etcd's image, this one runs as root and has no entrypoint.
FROM scratch AS etcd
COPY --from=source /src/base-root /
COPY --from=server-build /src/dist/licenses/metastore /licenses
COPY --from=server-build /src/etcd-root /
WORKDIR /var/lib/etcd
CMD ["/usr/local/bin/etcd"]

FROM scratch AS operator
COPY --from=source /src/base-root /
COPY --from=operator-build /src/bin/metastore-operator /metastore-operator
COPY --from=operator-build /src/dist/licenses/metastore-operator /licenses
USER 65532:65532
ENTRYPOINT ["/metastore-operator"]
