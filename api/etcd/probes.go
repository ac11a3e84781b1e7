package etcd

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/etcd"
	"github.com/muster-sd/muster/kv/imports"
)

// probe is one of the checks behind /livez and /readyz. Its name is the name of the same check in
// etcd.
type probe struct {
	name string
	run  func(context.Context) error
}

func (s *server) routeProbes(mux *http.ServeMux) {
	serializable := func(ctx context.Context) error {
		_, err := s.Store.LocalTable()
		return err
	}
	linearizable := func(ctx context.Context) error {
		_, err := s.Store.Table(ctx, mvcc.Consistent, nil)
		return err
	}
	// The liveness check always passes. A failure would make a supervisor restart the server, and a
	// restart does not help with an import, a repair or a missing leader.
	alive := func(context.Context) error { return nil }
	for path, probes := range map[string][]probe{
		"/livez":  {{"serializable_read", alive}},
		"/readyz": {{"data_corruption", s.checkCorruption}, {"serializable_read", serializable}, {"linearizable_read", linearizable}, {"non_learner", alive}},
	} {
		mux.Handle("GET "+path, serveProbes(probes...))
		for _, p := range probes {
			mux.Handle("GET "+path+"/"+p.name, serveProbes(p))
		}
	}
}

func (s *server) checkCorruption(ctx context.Context) error {
	t, err := s.Store.LocalTable()
	if errors.Is(err, imports.ErrInProgress) {
		return nil
	} else if err != nil {
		return err
	}
	if current, _ := t.Status(nil); slices.ContainsFunc(current.Alarms, func(a etcd.Alarm) bool { return a.Type == etcd.Corrupt }) {
		return errors.New("alarm activated: CORRUPT")
	}
	return nil
}

func serveProbes(probes ...probe) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), healthTimeout)
		defer cancel()
		var report strings.Builder
		failed := false
		for _, p := range probes {
			if slices.Contains(r.URL.Query()["exclude"], p.name) {
				continue
			}
			if err := p.run(ctx); err != nil {
				fmt.Fprintf(&report, "[-]%s failed: %v\n", p.name, err)
				failed = true
			} else {
				fmt.Fprintf(&report, "[+]%s ok\n", p.name)
			}
		}
		if failed {
			http.Error(w, report.String(), http.StatusServiceUnavailable)
			return
		}
		if !r.URL.Query().Has("verbose") {
			report.Reset()
		}
		fmt.Fprintln(w, report.String()+"ok")
	}
}
