package dashboard

import (
	"context"
	"net/http"
	"strings"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

// memberMetrics holds the values read from a member's /metrics endpoint, which requires no authentication.
type memberMetrics struct {
	// readRPCCount and writeRPCCount count the KV RPCs since the member started.
	readRPCCount, writeRPCCount float64
	hasLeader                   bool
}

// readMetrics fetches a member's metrics. It returns nil if they are unavailable.
func (s *clusterPoller) readMetrics(ctx context.Context, url string) *memberMetrics {
	if !strings.Contains(url, "://") {
		url = s.urlScheme + "://" + url
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(url, "/")+"/metrics", nil)
	if err != nil {
		return nil
	}
	response, err := s.httpClient.Do(request)
	if err != nil {
		return nil
	}
	defer response.Body.Close()
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(response.Body)
	handled := families["grpc_server_handled_total"]
	if err != nil || handled == nil {
		return nil
	}
	c := &memberMetrics{}
	for _, m := range families["etcd_server_has_leader"].GetMetric() {
		c.hasLeader = m.GetGauge().GetValue() == 1
	}
	for _, m := range handled.Metric {
		for _, label := range m.Label {
			switch label.GetName() + "=" + label.GetValue() {
			case "grpc_method=Range", "grpc_method=RangeStream":
				c.readRPCCount += m.GetCounter().GetValue()
			case "grpc_method=Put", "grpc_method=DeleteRange", "grpc_method=Txn":
				c.writeRPCCount += m.GetCounter().GetValue()
			}
		}
	}
	return c
}
