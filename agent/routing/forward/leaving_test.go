package forward

import (
	"context"
	"errors"
	"reflect"
	"testing"

	"github.com/muster-sd/muster/agent/routing/clientcache"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/mvcc"
)

// leavingPool is a Pool that reports this agent as leaving if leaves is set.
type leavingPool struct {
	twoServers
	leaves bool
}

func (p leavingPool) Leaving() bool { return p.leaves }

func (leavingPool) Expects(service string) bool { return service == "own" }

// fixedAnswer is a Reader that always returns the same value.
type fixedAnswer struct{ value any }

func (f fixedAnswer) Read(context.Context, mvcc.ReadOptions, any) (any, mvcc.Meta, error) {
	return f.value, mvcc.Meta{}, nil
}

// An agent that is leaving returns the instances that the servers have, but returns an error
// instead of a result without any.
func TestAnswersWhileThisAgentLeaves(t *testing.T) {
	instance := func(status health.Status) []health.Entry {
		return []health.Entry{{Node: &catalog.Node{}, Service: &catalog.Service{}, Checks: []*health.Check{{Status: status}}}}
	}
	for name, c := range map[string]struct {
		value any
		none  bool
	}{
		"no instance":                         {[]health.Entry{}, true},
		"a critical instance":                 {instance(health.Critical), true},
		"an instance":                         {instance(health.Passing), false},
		"no node":                             {(*catalog.Node)(nil), true},
		"a node":                              {&catalog.Node{}, false},
		"no prepared query":                   {(*prepared.Found)(nil), true},
		"a prepared query without instances":  {&prepared.Found{}, true},
		"a prepared query that found a place": {&prepared.Found{Entries: instance(health.Passing)}, false},
	} {
		t.Run(name, func(t *testing.T) {
			for _, leaves := range []bool{false, true} {
				w := WhileReachable{From: fixedAnswer{c.value}, Servers: newStore(leavingPool{leaves: leaves}, 0)}
				value, _, err := w.Read(t.Context(), mvcc.ReadOptions{}, nil)
				switch refused := errors.Is(err, clientcache.ErrUnsure); {
				case refused != (leaves && c.none):
					t.Errorf("leaving is %t: got %v, %v", leaves, value, err)
				case !refused && !reflect.DeepEqual(value, c.value):
					t.Errorf("leaving is %t: got %v, want %v", leaves, value, c.value)
				}
			}
		})
	}
}

// An agent that has just joined does not report its own services as having no instances.
func TestAnswersBeforeThisAgentIsInTheCatalog(t *testing.T) {
	critical := []health.Entry{{Checks: []*health.Check{{Status: health.Critical}}}}
	for _, c := range []struct {
		service string
		found   []health.Entry
		want    error
	}{
		{"own", nil, clientcache.ErrUnsure},
		{"own", critical, nil},
		{"other", nil, nil},
	} {
		w := WhileReachable{From: fixedAnswer{c.found}, Servers: newStore(leavingPool{}, 0)}
		if _, _, err := w.Read(t.Context(), mvcc.ReadOptions{}, &health.ServiceQuery{Service: c.service}); !errors.Is(err, c.want) {
			t.Errorf("%s with %d instances: got %v, want %v", c.service, len(c.found), err, c.want)
		}
	}
}
