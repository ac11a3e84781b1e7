package forward

import (
	"context"
	"testing"

	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/mvcc"
)

// metaCaller responds to every query with err, or with meta if err is nil.
type metaCaller struct {
	deafCaller
	meta mvcc.Meta
	err  error
}

func (c metaCaller) Query(_ context.Context, _ string, _ *rpc.QueryRequest, each func(rpc.Reply) error) error {
	if c.err != nil {
		return c.err
	}
	return each(rpc.Reply{Meta: c.meta})
}

func TestCutOffNeedsTheServersWord(t *testing.T) {
	current := mvcc.Meta{Mode: mvcc.Stale, KnownLeader: true}
	lagging := mvcc.Meta{Mode: mvcc.Stale, KnownLeader: true, LastContact: 2 * rpc.MaxLag}
	denied := &mvcc.Error{Code: mvcc.Denied}
	for name, c := range map[string]struct {
		calls metaCaller
		want  bool
	}{
		"current":            {metaCaller{meta: current}, false},
		"lagging":            {metaCaller{meta: lagging}, true},
		"no leader":          {metaCaller{}, true},
		"not ready":          {metaCaller{err: &mvcc.Error{Code: mvcc.NotReady}}, true},
		"no response":        {metaCaller{err: context.DeadlineExceeded}, false},
		"denied and current": {metaCaller{err: &rpc.Denial{Err: denied, Meta: current}}, false},
		"denied and lagging": {metaCaller{err: &rpc.Denial{Err: denied, Meta: lagging}}, true},
	} {
		s := newStore(twoServers{}, testHold)
		s.Calls = c.calls
		if got := s.CutOff(t.Context(), "a"); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}
