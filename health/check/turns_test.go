package check

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestTurns(t *testing.T) {
	tcp := func(address string, interval time.Duration) Definition {
		return Definition{TCP: address, Interval: interval}
	}
	web, often := tcp("web:80", time.Minute), tcp("web:80", time.Second)
	script := func(name string) Definition { return Definition{ScriptArgs: []string{name}, Interval: time.Minute} }
	of := func(instance string) Definition {
		return Definition{ServiceID: instance, ScriptArgs: []string{"a"}, Interval: time.Minute}
	}
	for name, c := range map[string]struct {
		checks []Definition
		takes  time.Duration
		want   string // when each run begins
	}{
		"one target":          {[]Definition{web, web, {HTTP: "http://WEB/a", Interval: time.Minute}}, time.Second, "[0s 1s 2s]"},
		"different targets":   {[]Definition{web, tcp("web:81", time.Minute), tcp("db:80", time.Minute), script("a")}, time.Second, "[0s 0s 0s 0s]"},
		"loopback addresses":  {[]Definition{tcp("127.0.0.2:80", time.Minute), tcp("127.0.0.1:80", time.Minute), tcp("localhost:80", time.Minute)}, time.Second, "[0s 0s 1s]"},
		"commands":            {[]Definition{script("a"), script("b")}, time.Second, "[0s 1s]"},
		"checks of the node":  {[]Definition{of("a"), of("b"), of(""), of("")}, time.Second, "[0s 1s 1s 2s]"},
		"a target that hangs": {[]Definition{web, web, web}, 4 * time.Second, "[0s 3s 6s]"},
		"short intervals":     {[]Definition{often, often}, time.Minute, "[0s 500ms]"},
		"mixed intervals":     {[]Definition{web, often}, time.Minute, "[0s 1s]"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var turns Turns
			var takers []func(context.Context) func()
			for _, d := range c.checks {
				takers = append(takers, turns.join(&d))
			}
			start := time.Now()
			var began []time.Duration
			for _, take := range takers {
				time.AfterFunc(c.takes, take(t.Context()))
				began = append(began, time.Since(start))
			}
			if got := fmt.Sprint(began); got != c.want {
				t.Errorf("%s: got %s, want %s", name, got, c.want)
			}
		})
	}
}
