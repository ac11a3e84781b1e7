package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/memnet"
	"github.com/muster-sd/muster/agent/certs/certstest"
)

// farRoundTrip is the longest round trip at which a client agent must work.
const farRoundTrip = 1200 * time.Millisecond

// atDistance runs a test in virtual time, with a client that is roundTrip away from the server "a"
// and uses TLS. The client has not connected yet. The server takes 5 s for the command "slow".
func atDistance(t *testing.T, roundTrip time.Duration, test func(*testing.T, *Client, *memnet.Host)) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New(1, time.Millisecond)
		network.SetDistance("a", "b", roundTrip)
		server, agent := network.Host("a", netip.MustParseAddr("127.0.0.1")), network.Host("b", netip.MustParseAddr("127.0.0.2"))
		files := certstest.SelfSigned(t, "a")
		certificate, err := tls.LoadX509KeyPair(files.Cert, files.Key)
		if err != nil {
			t.Fatal(err)
		}
		n := start(t, handler{apply: func(ctx context.Context, r *ApplyRequest) ([]byte, error) {
			if r.Attempt.Expired() {
				t.Errorf("a command of %d bytes has expired on its way", len(r.Command))
			}
			if string(r.Command) == "slow" {
				time.Sleep(5 * time.Second)
			}
			return nil, nil
		}}, func(mc *MuxConfig, _ *ServerConfig) {
			mc.Listener.Close()
			mc.Listener, _ = server.Listen(0)
			security := Security{Config: &tls.Config{Certificates: []tls.Certificate{certificate}}, Only: true}
			mc.Settings = settings(func() Security { return security })
		})
		test(t, client(t, n, func(cfg *ClientConfig) {
			cfg.Net, cfg.Certs = agent.DialTCP, outgoing(func() *tls.Config { return &tls.Config{InsecureSkipVerify: true} })
		}), server)
	})
}

func TestDistantServerAcceptsWrites(t *testing.T) {
	for name, command := range map[string][]byte{"small": nil, "slow": []byte("slow"), "large": pattern(512 << 10)} {
		t.Run(name, func(t *testing.T) {
			atDistance(t, farRoundTrip, func(t *testing.T, c *Client, _ *memnet.Host) {
				if _, err := c.Apply(t.Context(), "a", &ApplyRequest{Command: command}); err != nil {
					t.Error(err)
				}
				if got := c.RoundTrip("a"); got != farRoundTrip {
					t.Errorf("the round trip is %v, want %v", got, farRoundTrip)
				}
			})
		})
	}
}

func TestDialOfNearHungServerIsNotProlonged(t *testing.T) {
	atDistance(t, 0, func(t *testing.T, c *Client, server *memnet.Host) {
		server.Pause(time.Minute)
		began := time.Now()
		if _, err := c.Apply(t.Context(), "a", &ApplyRequest{}); !Unsent(err) || time.Since(began) != CallDialTimeout {
			t.Errorf("got %v after %v, want a failed dial after %v", err, time.Since(began), CallDialTimeout)
		}
	})
}

func TestSlowHandshakeIsNotDistance(t *testing.T) {
	atDistance(t, 0, func(t *testing.T, c *Client, server *memnet.Host) {
		server.Pause(2 * time.Second)
		if connection(t, c); c.RoundTrip("a") > 10*time.Millisecond {
			t.Errorf("the round trip is %v", c.RoundTrip("a"))
		}
	})
}

func TestSilenceIsDetectedAtAnyDistance(t *testing.T) {
	for _, roundTrip := range []time.Duration{0, farRoundTrip} {
		atDistance(t, roundTrip, func(t *testing.T, c *Client, server *memnet.Host) {
			connection(t, c)
			time.Sleep(2 * roundTrip) // the last frames of the start of HTTP/2 arrive
			server.Freeze()
			began := time.Now()
			err := c.Query(t.Context(), "a", &QueryRequest{Short: true}, nil)
			if _, ok := errors.AsType[*Silence](err); !ok || time.Since(began) > roundTrip+(silenceChecks+2)*silenceCheckInterval {
				t.Errorf("at a round trip of %v: got %v after %v", roundTrip, err, time.Since(began))
			}
		})
	}
}
