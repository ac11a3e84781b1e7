package doctor

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/catalog/consumer"
	"github.com/muster-sd/muster/health/overview"
)

type noRecorder struct{ consumer.Recorder }

func (noRecorder) Served(consumer.Lookup, consumer.Version, bool, time.Duration) {}
func (noRecorder) Blocked(consumer.Lookup, uint64, func()) func(consumer.Version, bool) {
	return func(consumer.Version, bool) {}
}
func (noRecorder) Streaming(consumer.Lookup, func() consumer.Version, func()) func() {
	return func() {}
}

func TestLookupsOfARemovedService(t *testing.T) {
	l, v := consumer.Lookup{Service: "WEB"}, consumer.Version{Index: 1}
	poll := func(r missRecorder) { r.Served(l, v, true, 0) }
	watch := func(r missRecorder) { r.Blocked(l, 1, nil)(v, true); r.Blocked(l, 1, nil) }
	for name, c := range map[string]struct {
		before time.Duration
		lookup func(missRecorder)
		after  time.Duration
		want   bool
	}{
		"a poll":           {lookupGrace, poll, missWindow - 1, true},
		"an early poll":    {lookupGrace - 1, poll, time.Minute, false},
		"an old poll":      {lookupGrace, poll, missWindow, false},
		"a result":         {time.Hour, func(r missRecorder) { r.Served(l, v, false, 0) }, 0, false},
		"a watch":          {0, watch, time.Hour, true},
		"an early watch":   {0, watch, watchGrace - 1, false},
		"a canceled watch": {time.Hour, func(r missRecorder) { r.Blocked(l, 1, nil)(consumer.Version{}, true) }, 0, false},
		"a stream":         {0, func(r missRecorder) { r.Streaming(l, nil, nil) }, watchGrace, true},
		"a closed stream":  {0, func(r missRecorder) { r.Streaming(l, nil, nil)() }, watchGrace, false},
		"after a flood": {time.Hour, func(r missRecorder) {
			for i := range 10 * maxMisses {
				r.Served(consumer.Lookup{Service: fmt.Sprint(i)}, v, true, 0)
			}
			poll(r)
		}, 0, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, removal := missRecorder{noRecorder{}, new(misses)}, overview.Removal{Time: time.Now().UnixMilli()}
			time.Sleep(c.before)
			c.lookup(r)
			time.Sleep(c.after)
			if ages := r.misses.recent(); ages.wants(keyOf("web"), removal, time.Now()) != c.want || len(ages) > maxMisses {
				t.Errorf("%s: want %t, got %v", name, c.want, ages)
			}
		})
	}
}

func TestLookupsOfTagsDisplaceNoMiss(t *testing.T) {
	d, v := &Doctor{Surveyor: new(Surveyor)}, consumer.Version{Index: 1}
	r := d.Observe(noRecorder{})
	r.Served(consumer.Lookup{Service: "web", Channel: consumer.HTTP}, v, true, 0)
	r.Served(consumer.Lookup{Service: "db", Tags: "six", Selector: "six.db.service AAAA"}, v, false, 0)
	r.Served(consumer.Lookup{Service: "db", Tags: "denied", Channel: consumer.HTTP, Denied: true}, v, false, 0)
	r.Blocked(consumer.Lookup{Service: "db", Tags: "watched", Channel: consumer.HTTP}, 1, nil)
	if ages := d.Surveyor.missed(); len(ages) != 2 || ages[keyOfTag("db", "watched")] != watchAge {
		t.Errorf("got %v", ages)
	}
	for i := range 10 * maxMisses {
		r.Served(consumer.Lookup{Service: "db", Tags: fmt.Sprint(i), Channel: consumer.HTTP}, v, false, 0)
	}
	ages := d.Surveyor.missed()
	if _, kept := ages[keyOf("web")]; !kept || len(ages) != maxMisses {
		t.Errorf("%d are reported, and the miss is among them: %t", len(ages), kept)
	}
}

func TestSharedRemovalsFitIntoAReport(t *testing.T) {
	var all []overview.Removal
	for i := range 2000 {
		all = append(all, overview.Removal{Service: fmt.Sprint("job<", i), Node: "a", Time: time.Now().UnixMilli()})
	}
	all = append(all, overview.Removal{Service: "web", Time: time.Now().Add(-time.Minute).UnixMilli(), Lost: true})
	sent := fitIntoReport(all)
	body, err := json.Marshal(response{survey{Server: strings.Repeat("x", 36)}, Report{Removals: sent}})
	if err != nil || len(body) > maxReportBytes || len(sent) < 500 || sent[0].Service != "web" {
		t.Errorf("%d removals take %d bytes, beginning with %v: %v", len(sent), len(body), sent[0], err)
	}
}

func TestClientAgentCannotShareRemovals(t *testing.T) {
	body := []byte(`{"Report": {"Removals": [{"Service": "web", "Time": 1, "Lost": true}]}}`)
	if err := new(Surveyor).deliver(t.Context(), body, true); err == nil {
		t.Error("the report was accepted")
	}
}
