package memnet

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/muster-sd/muster/internal/sys/errno"
)

func TestThrottleAndCounters(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		p.Throttle("b", 2)
		p.write(p.near, "slow")
		p.write(p.near, "er")
		p.write(p.far, "quick")
		p.expect(p.near, "quick", latency, nil)
		p.expect(p.far, "slow", 2*time.Second, nil)
		p.expect(p.far, "er", time.Second, nil)
		p.Cut("a", "b")
		p.write(p.send, "lost")
		if got, want := p.Traffic(), (Traffic{Bytes: 15, Dials: 1, Datagrams: 1, Lost: 1}); got != want || p.Received("b") != 6 {
			t.Errorf("the traffic is %+v, want %+v; b received %d bytes, want 6", got, want, p.Received("b"))
		}
	})
}

func TestIsolateAndPause(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		p.Isolate("b")
		p.write(p.send, "lost")
		p.write(p.far, "held")
		p.expect(p.near, "", time.Minute, os.ErrDeadlineExceeded)
		p.Reconnect("b")
		p.expect(p.near, "held", 0, nil)
		p.b.Pause(time.Second)
		p.write(p.send, "late")
		p.expect(p.recv, "late", time.Second, nil)
	})
}

func TestPeersDialByName(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		x := p.Peer("x")
		_ = p.Peer("y").Close()
		if _, err := x.Dial("y", time.Second); !errors.Is(err, errno.Refused) {
			t.Errorf("dialing a closed peer returned %v", err)
		}
		y := p.Peer("y")
		near, err := x.Dial("y", time.Second)
		if err != nil {
			t.Fatal(err)
		}
		far, _ := y.Accept()
		p.write(near, "again")
		p.expect(far, "again", latency, nil)
	})
}

func TestDistanceAndDatagramLimit(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		p.SetDistance("a", "b", 2*time.Second)
		p.LimitDatagrams("a", "b", 5)
		p.write(p.send, "larger")
		p.write(p.send, "small")
		p.expect(p.recv, "small", time.Second+latency, nil)
		p.write(p.far, "back")
		p.expect(p.near, "back", time.Second+latency, nil)
		if got := p.Traffic().Oversized; got != 1 {
			t.Errorf("%d datagrams were too large, want 1", got)
		}
	})
}

func TestFirewallBlocksOnlyTheStreamsOfOneHost(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		p.Firewall("b", "a", time.Hour)
		p.write(p.far, "passes")
		p.expect(p.near, "passes", latency, nil)
		p.Firewall("a", "b", time.Minute)
		p.write(p.send, "datagram")
		p.expect(p.recv, "datagram", latency, nil)
		p.write(p.far, "held")
		p.expect(p.near, "held", time.Minute-latency, nil)
	})
}
