package state

import (
	"reflect"
	"slices"
	"testing"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/mvcc"
)

func TestServicesRead(t *testing.T) {
	for _, c := range []struct {
		q      any
		blocks bool
		want   []string
	}{
		{&health.ServiceQuery{Service: "web"}, false, []string{"web"}},
		{&health.ServiceChecks{Service: "web"}, false, []string{"web"}},
		{&catalog.Instances{Service: "web"}, false, []string{"web"}},
		{&prepared.ExecuteRemote{Service: prepared.Service{Service: "web"}}, false, []string{"web"}},
		{&prepared.Execute{Name: "web"}, false, []string{""}},
		{&catalog.Instances{}, false, nil},
		{&catalog.Instances{}, true, nil},
		{&catalog.Services{}, false, nil},
		{&catalog.Services{}, true, nil},
		{&health.StateChecks{}, true, []string{""}},
		{&health.Changes{Of: []health.Watched{{Kind: health.WatchService, Name: "web"}, {Kind: health.WatchKey, Name: "db"}}}, true, []string{"web"}},
		{&catalog.Nodes{}, true, nil},
	} {
		if got := ServicesRead(c.q, c.blocks); !slices.Equal(got, c.want) {
			t.Errorf("%T, blocks = %t: got %q, want %q", c.q, c.blocks, got, c.want)
		}
	}
}

// Package statetest finds the declarations by decoding a message without fields as every kind.
// Tests in other packages would silently skip a type for which that fails.
func TestEveryKindDecodesWithoutFields(t *testing.T) {
	entry, _ := Encode(&TimeDelays{}, 0, mvcc.Origin{})
	for _, cmd := range Commands() {
		entry[0] = schema.commands.of(cmd).kind
		if _, got, err := Decode(entry); !reflect.DeepEqual(got, cmd) {
			t.Errorf("a %T is decoded as %+v: %v", cmd, got, err)
		}
	}
	message, _ := EncodeQuery(&Usage{})
	for _, q := range Queries() {
		message[0] = schema.queries.of(q).kind
		if got, err := DecodeQuery(message); !reflect.DeepEqual(got, q) {
			t.Errorf("a %T is decoded as %+v: %v", q, got, err)
		}
	}
}
