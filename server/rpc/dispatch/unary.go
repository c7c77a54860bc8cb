package dispatch

import (
	"context"
	"time"

	"metastore.io/metastore/server/rpc/budget"
	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/rpc/recorder"
)

// Serve implements call.Target. An RPC that was suspended continues with the step that it had reached.
func (k *Keyspace) Serve(c *call.Unary) (any, error) {
	if !c.IsRouted {
		tenant, err := k.dispatcher.route(c, c.Metadata, c.Request)
		if err != nil {
			return nil, err
		}
		c.IsRouted = true
		if tenant != nil {
			k = tenant
			c.Target = tenant
			c.Handler = tenant.unaryHandlerByMethod[c.Metadata.Method.FullName]
			c.ResponseReservation.SetKeyspaceID(tenant.gate.BudgetID())
		}
	}
	if !c.IsAdmitted {
		if err := k.gate.AdmitUnary(c); err != nil {
			return nil, err
		}
		if err := k.admit(c, c.Metadata, c.Request); err != nil {
			return nil, err
		}
		c.IsAdmitted = true
	}
	return c.Handler(c, c.Request)
}

// Finish implements call.Target.
func (k *Keyspace) Finish(c *call.Unary, resp any, err error) (any, error) {
	resp, err = k.gate.FinishUnary(c, resp, err)
	took := time.Since(c.StartTime)
	c.Metadata.Method.Metrics.MessagesSent.Inc()
	c.Metadata.Method.Metrics.ObserveHandled(took, err)
	k.dispatcher.opts.Recorder.Record(recorder.Request{
		Ctx:                  c.Context,
		Users:                k.authorizer,
		Metadata:             c.Metadata,
		Request:              c.Request,
		Response:             resp,
		EncodedResponseBytes: c.EncodedResponseKVs.SizeBytes(),
		Err:                  err,
		StartTime:            c.StartTime,
		Took:                 took,
	})
	return resp, err
}

// NewResponseReservation implements call.Target.
func (k *Keyspace) NewResponseReservation(ctx context.Context) budget.Reservation {
	r := k.dispatcher.opts.ResponseBudget.NewReservation(ctx)
	r.SetKeyspaceID(k.gate.BudgetID())
	return r
}
