package sharednode

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/fieldtest"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/health/registration"
	"github.com/muster-sd/muster/health/shared"
)

func TestLoopbackTargets(t *testing.T) {
	memberAt := func(address netip.Addr) *Member {
		return New(Config{Address: address, CheckOptions: check.Options{Guard: &Guard{Address: address, Settings: allowing{}}}})
	}
	for refused, definitions := range map[bool][]check.Definition{
		true: {
			{HTTP: "http://localhost/health"}, {HTTP: "https://user:pw@127.1.2.3:443"}, {HTTP: "http://::1:80/"}, {HTTP: "http://app.LOCALHOST.:80"},
			{HTTP: "http://:80"}, {TCP: ":80"}, {TCP: "0.0.0.0:80"}, {UDP: "[::1]:53"}, {GRPC: "localhost:90/svc"}, {H2PING: "[::ffff:127.0.0.1]:1"},
		},
		false: {{HTTP: "http://192.0.2.1/localhost"}, {HTTP: "http://notlocalhost"}, {TCP: "db:5432"}, {TTL: 1}},
	} {
		for _, d := range definitions {
			d.ServiceID = "web"
			if err := memberAt(netip.MustParseAddr("192.0.2.9")).validateCheck("apps", &d); (err != nil) != refused {
				t.Errorf("%+v: got %v, want refused = %t", d, err, refused)
			}
			if err := memberAt(netip.IPv6Loopback()).validateCheck("apps", &d); err != nil {
				t.Errorf("%+v at a member on loopback: %v", d, err)
			}
		}
	}
}

// TestStoredDefinitionIsComplete fails if a new field of a check definition is neither stored for
// shared checks nor listed as omitted.
func TestStoredDefinitionIsComplete(t *testing.T) {
	omitted := strings.Fields("Name Notes ServiceID Status Token ScriptArgs DockerContainerID Shell OSService AliasNode AliasService")
	fieldtest.RoundTrip(t, func(d check.Definition) check.Definition {
		d.TTL = max(d.TTL, 1) // a definition without a kind is not stored
		return registration.Runnable(&shared.Check{ID: d.ID, Definition: *registration.Stored(&d)})
	}, omitted...)
}

func TestBatches(t *testing.T) {
	sizes := append(make([]int, maxBatch+1), maxBatchBytes, 1, 2*maxBatchBytes)
	var got []int
	for batch := range batches(sizes, func(n int) int { return n }) {
		got = append(got, len(batch))
	}
	if want := []int{maxBatch, 2, 1, 1}; !slices.Equal(got, want) {
		t.Errorf("got batches of %v, want %v", got, want)
	}
}
