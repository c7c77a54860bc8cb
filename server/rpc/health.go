package rpc

import (
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
)

// overallHealthServiceName is the service name that stands for the whole server in the gRPC health protocol.
const overallHealthServiceName = ""

// setHealthStatus sets the status that the gRPC health service reports. As in etcd, SERVING only means that the
// server handles RPCs; /readyz is the stricter check.
func (s *Server) setHealthStatus(serving bool, reason string) {
	st := healthpb.HealthCheckResponse_SERVING
	log := s.opts.Logger.Info
	attrs := []any{"service", overallHealthServiceName}
	if !serving {
		st = healthpb.HealthCheckResponse_NOT_SERVING
		log = s.opts.Logger.Warn
		attrs = append(attrs, "reason", reason)
	}
	log("grpc service status changed", append(attrs, "status", st.String())...)
	s.services.Health.SetServingStatus(overallHealthServiceName, st)
}
