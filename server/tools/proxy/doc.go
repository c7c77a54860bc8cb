// Package proxy implements etcd's two proxies. GRPCProxy is an L7 proxy for the etcd API that coalesces watch
// and lease streams and caches responses; it is built on etcd's grpcproxy package. TCPGateway is an L4 proxy
// that forwards TCP connections without inspecting them. Both are stateless and run until their context is
// canceled.
package proxy
