package client

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A scripted instance can show these behaviors instead of responding with an HTTP status.
const (
	hang = -iota - 1
	disconnect
)

// scripted returns a transport to instances in virtual time. respond decides the outcome of each request.
func scripted(b *Balancer, respond func(id string) int) http.RoundTripper {
	return b.Transport(&http.Transport{DialContext: func(_ context.Context, _, address string) (net.Conn, error) {
		near, far := net.Pipe()
		go func() {
			defer far.Close()
			if _, err := http.ReadRequest(bufio.NewReader(far)); err != nil {
				return
			}
			switch status := respond(strings.TrimSuffix(address, ":80")); status {
			case hang:
				_, _ = io.Copy(io.Discard, far)
			case disconnect:
			default:
				fmt.Fprintf(far, "HTTP/1.0 %d Status\r\n\r\n", status)
			}
		}()
		return near, nil
	}})
}

// post sends a request with a deadline of one second, and reports whether it succeeded. If cancels
// is true, it cancels the request after half a second.
func post(transport http.RoundTripper, cancels bool) (succeeded bool) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if cancels {
		defer time.AfterFunc(time.Second/2, cancel).Stop()
	}
	request, _ := http.NewRequestWithContext(ctx, http.MethodPost, webURL, nil)
	response, err := transport.RoundTrip(request)
	if err != nil {
		return false
	}
	response.Body.Close()
	return response.StatusCode == http.StatusOK
}

func TestWhatCountsAsAFailure(t *testing.T) {
	for name, c := range map[string]struct {
		status  int
		cancels bool
		want    float64
	}{
		"status 429":   {status: 429, want: 1},
		"status 499":   {status: 499, want: 1},
		"status 500":   {status: 500, want: 0.05},
		"status 503":   {status: 503, want: 0.05},
		"disconnect":   {status: disconnect, want: 0.05},
		"timeout":      {status: hang, want: 0.05},
		"cancellation": {status: hang, cancels: true, want: 0.05},
	} {
		synctest.Test(t, func(t *testing.T) {
			b, agent := newFake(t, serving("a", 1))
			var status int
			transport := scripted(b, func(string) int { return status })
			send := func(count, response int, want float64) {
				t.Helper()
				for range count {
					status = response
					post(transport, c.cancels)
					synctest.Wait()
				}
				if got := firstInstance(t, b).weightFactor(); got != want {
					t.Errorf("%s: after %d times %d, the factor is %v, want %v", name, count, response, got, want)
				}
			}
			send(4, c.status, 1)
			send(1, http.StatusOK, 1)
			send(4, c.status, 1)
			send(1, c.status, c.want)
			agent.change(func() {})
			time.Sleep(5 * time.Minute)
			send(0, c.status, c.want) // neither time nor a new list restores the weight
			send(1, http.StatusOK, 1)
		})
	}
}

func firstInstance(t *testing.T, b *Balancer) *instance {
	list, err := b.instancesOf(t.Context(), name{service: "web"})
	if err != nil {
		t.Fatal(err)
	}
	return list.tiers[0][0].instance
}

func TestUnsentRequestIsNoFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _ := newFake(t, serving("silent", 1))
		in := firstInstance(t, b)
		in.failures.Store(1)
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		plain, _ := http.NewRequest(http.MethodGet, webURL, nil)
		invalid := plain.Clone(t.Context())
		invalid.Header.Set("Name", "two\nlines")
		for name, r := range map[string]*http.Request{"no connection": plain, "canceled": plain.WithContext(canceled), "invalid": invalid} {
			if _, err := b.Transport(&http.Transport{DialContext: pipes}).RoundTrip(r); err == nil || in.failures.Load() != 1 {
				t.Errorf("%s: got %v and %d failures, want an error and still 1", name, err, in.failures.Load())
			}
		}
	})
}

func TestDrawAmongFailingInstances(t *testing.T) {
	for _, c := range []struct {
		failing, resting string
		want             map[string]float64
	}{
		{"c", "", map[string]float64{"a": 10.0 / 43, "b": 30.0 / 43, "c": 3.0 / 43}},
		{"c", "b", map[string]float64{"a": 10.0 / 13, "c": 3.0 / 13}},
		{"bc", "", map[string]float64{"a": 10 / 14.5, "b": 1.5 / 14.5, "c": 3 / 14.5}},
		{"abc", "", map[string]float64{"a": 0.1, "b": 0.3, "c": 0.6}},
	} {
		synctest.Test(t, func(t *testing.T) {
			standby := InstanceShare{ServiceID: "z", Address: "z", Tier: 2}
			list := newInstanceList([]InstanceShare{serving("a", 0.1), serving("b", 0.3), serving("c", 0.6), standby}, 0, nil)
			for e, in := range list.all {
				if strings.Contains(c.failing, e.ServiceID) {
					in.failures.Store(failingAfter)
				}
				if e.ServiceID == c.resting {
					in.markFailed()
				}
			}
			const draws = 40000 // the tolerance is eight standard deviations
			got := map[string]float64{}
			for range draws {
				in, _ := list.draw(nil)
				got[in.ServiceID] += 1.0 / draws
			}
			for id := range strings.SplitSeq("abcz", "") {
				if math.Abs(got[id]-c.want[id]) > 0.02 {
					t.Errorf("while %q fail and %q rests: got %v, want %v", c.failing, c.resting, got, c.want)
				}
			}
		})
	}
}

// Failures that are not the fault of a single instance must leave the shares roughly unchanged, and
// must not make other requests fail.
func TestSharesUnderFailures(t *testing.T) {
	const requests = 6000
	when := func(fails bool, status int) int {
		if fails {
			return status
		}
		return http.StatusOK
	}
	for name, c := range map[string]struct {
		respond     func(request int, id string) int
		cancels     bool
		least, most float64 // the canary's share
	}{
		"a slow endpoint":     {func(int, string) int { return when(rand.N(5) == 0, hang) }, false, 0.05, 0.15},
		"callers that cancel": {func(int, string) int { return when(rand.N(5) == 0, hang) }, true, 0.05, 0.15},
		"bursts of errors":    {func(i int, _ string) int { return when(i%200 < 20, 503) }, false, 0.01, 0.2}, // a small share recovers last
		"all instances fail":  {func(int, string) int { return 503 }, false, 0.05, 0.15},
		"a broken canary":     {func(_ int, id string) int { return when(id == "canary", 503) }, false, 0.001, 0.02},
	} {
		synctest.Test(t, func(t *testing.T) {
			b, _ := newFake(t, serving("a", 0.45), serving("b", 0.45), serving("canary", 0.1))
			var i, status, received int
			shares := map[string]float64{}
			transport := scripted(b, func(id string) int {
				received++
				shares[id] += 1.0 / requests
				status = c.respond(i, id)
				return status
			})
			for i = range requests {
				succeeded := post(transport, c.cancels)
				if synctest.Wait(); succeeded != (status == http.StatusOK) || received != i+1 {
					t.Fatalf("%s: request %d has status %d and success %t, and the instances have received %d", name, i+1, status, succeeded, received)
				}
			}
			t.Logf("%s: %.3f", name, []float64{shares["a"], shares["b"], shares["canary"]})
			if shares["canary"] < c.least || shares["canary"] > c.most || min(shares["a"], shares["b"]) < 0.3 {
				t.Errorf("%s: the shares are %v", name, shares)
			}
		})
	}
}
