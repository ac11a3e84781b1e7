package api

import (
	"context"
	"net/http"
	"time"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/consumer"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/mvcc"
)

// quietAgent provides the dependencies that most tests do not look at. It knows one datacenter with
// the server n1, finds no faults, and records nothing.
type quietAgent struct{ m *mocks }

func (quietAgent) OnlyPassing() bool                                        { return false }
func (quietAgent) HTTPFailed(*http.Request, string, int, string)            {}
func (quietAgent) DiscoveryCache() apitype.DiscoveryCache                   { return apitype.DiscoveryCache{} }
func (quietAgent) InstanceCounts() []health.InstanceCounts                  { return nil }
func (quietAgent) ServiceGauges() (map[string]float64, map[string][]string) { return nil, nil }

func (quietAgent) Served(consumer.Lookup, consumer.Version, bool, time.Duration) {}
func (quietAgent) Streaming(consumer.Lookup, func() consumer.Version, func()) func() {
	return func() {}
}
func (quietAgent) Blocked(consumer.Lookup, uint64, func()) func(consumer.Version, bool) {
	return func(consumer.Version, bool) {}
}

func (q quietAgent) Read(ctx context.Context, o mvcc.ReadOptions, query any) (any, mvcc.Meta, error) {
	return q.m.Read(ctx, o, query)
}

func (q quietAgent) FireEvent(_ context.Context, o mvcc.WriteOptions, _ apitype.Event) (*apitype.Event, error) {
	return nil, mvcc.CheckDatacenter(o.Datacenter, q.m.config.Datacenter)
}

func (q quietAgent) Coordinates(context.Context) ([]apitype.DatacenterCoordinates, error) {
	return []apitype.DatacenterCoordinates{{Datacenter: q.m.config.Datacenter, Servers: []catalog.Coordinate{{Node: "n1"}}}}, nil
}

func (q quietAgent) ChangeKeys(ctx context.Context, _ string, change apitype.KeyChange, key []byte) ([]apitype.DatacenterKeys, error) {
	return []apitype.DatacenterKeys{{Datacenter: q.m.config.Datacenter, Holders: q.m.keyring.ChangeKeys(ctx, change, key)}}, nil
}

func (quietAgent) Examine(context.Context, mvcc.ReadOptions, apitype.Examination) (apitype.Diagnosis, error) {
	return apitype.Diagnosis{Verdict: new(apitype.Assessment)}, nil
}

func (quietAgent) Consumers(context.Context, mvcc.ReadOptions, consumer.Request) (*consumer.Result, error) {
	return new(consumer.Result), nil
}

func (quietAgent) Recheck(context.Context, mvcc.ReadOptions, health.DrainTarget, time.Duration) (*check.Findings, error) {
	return new(check.Findings), nil
}

func (quietAgent) WhyService(context.Context, mvcc.ReadOptions, string) (*apitype.ServiceReasons, mvcc.Meta, error) {
	return new(apitype.ServiceReasons), here, nil
}

func (quietAgent) WhyInstance(context.Context, mvcc.ReadOptions, string) (*apitype.AgentReasons, mvcc.Meta, error) {
	return new(apitype.AgentReasons), here, nil
}

func (quietAgent) WhyDNS(context.Context, mvcc.ReadOptions, string, string) (*apitype.DNSReasons, mvcc.Meta, error) {
	return new(apitype.DNSReasons), here, nil
}
