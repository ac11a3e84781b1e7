package telemetry

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/incident"
)

// Sink is a statsd server that is sent what is measured.
type Sink struct {
	// Setting is the key that names the server, for the log.
	Setting string
	// Network is "udp", "tcp", "unixgram" or "unix", and Address is where the server is.
	Network, Address string
	// Tagged sends labels as tags, as DogStatsD knows them, and not as parts of names.
	Tagged bool
	// Tags are sent with everything; they need Tagged.
	Tags []string
}

// pusher sends a registry's series to a statsd server. What cannot be sent is dropped.
type pusher struct {
	Sink
	from  *Registry
	tags  string
	log   *slog.Logger
	conn  net.Conn
	until time.Time // when a connection is made the next time
	calm  int       // how often something was sent since the last error
	lost  bool      // the log was told that the server cannot be reached
	sent  map[*series]sent
}

// sent is what a series was when it was sent last.
type sent struct {
	total
	spread *counts // of a timer
}

// Push sends what is measured to each of the configured servers, until ctx ends.
func (r *Registry) Push(ctx context.Context) error {
	ends := make(chan struct{})
	for _, sink := range r.config.Sinks {
		p := &pusher{Sink: sink, from: r, log: r.config.Logger, sent: map[*series]sent{}}
		p.tags = strings.Join(sink.Tags, ",")
		go func() {
			p.run(ctx)
			ends <- struct{}{}
		}()
	}
	for range r.config.Sinks {
		<-ends
	}
	return nil
}

func (p *pusher) run(ctx context.Context) {
	tick := time.NewTicker(pushInterval)
	defer tick.Stop()
	for ctx.Err() == nil {
		select {
		case <-tick.C:
		case <-ctx.Done(): // what came last is sent, too
		}
		p.tell(p.push(ctx, p.news()))
	}
	p.hangUp()
}

// tell has the log know once that the server cannot be reached, and once that it can.
func (p *pusher) tell(err error) {
	log := p.log.With("key", p.Setting, "address", p.Address)
	switch {
	case err != nil:
		p.calm = 0
		if !p.lost {
			p.lost = true
			log.Warn("cannot send metrics; dropping them until the server is reachable", "error", err, incident.Metrics.Attr())
		}
	case p.conn != nil:
		// That nobody listens for packets, the second one tells.
		p.calm++
		if p.lost && p.calm == enoughCalm {
			p.lost = false
			log.Info("resumed sending metrics")
		}
	}
}

// push sends lines in as few packets as they fit in.
func (p *pusher) push(ctx context.Context, lines [][]byte) error {
	if len(lines) == 0 {
		return nil
	}
	if time.Now().After(p.until) && (p.conn == nil || p.Network == "udp") {
		p.hangUp() // a server that packets go to may have moved
		p.until = time.Now().Add(redialInterval)
		dialer := net.Dialer{Timeout: pushTimeout}
		conn, err := dialer.DialContext(context.WithoutCancel(ctx), p.Network, p.Address)
		if err != nil {
			return err
		}
		p.conn = conn
	}
	if p.conn == nil {
		return nil // it is tried again later
	}
	packet := make([]byte, 0, maxPacket)
	for i, line := range lines {
		packet = append(packet, line...)
		if i+1 < len(lines) && len(packet)+len(lines[i+1]) <= maxPacket {
			continue
		}
		_ = p.conn.SetWriteDeadline(time.Now().Add(pushTimeout))
		if _, err := p.conn.Write(packet); err != nil {
			p.hangUp()
			return err
		}
		packet = packet[:0]
	}
	return nil
}

func (p *pusher) hangUp() {
	if p.conn != nil {
		_ = p.conn.Close() // nothing is left to be sent
		p.conn = nil
	}
}

// news returns a line for each value that came since the last time.
func (p *pusher) news() (lines [][]byte) {
	p.from.shown(func(s *series, name string) {
		before, now := p.sent[s], sent{total: s.total()}
		if now.count == before.count {
			return
		}
		line := func(value float64, kind string, share float64) {
			lines = append(lines, p.line(s, name, value, kind, share))
		}
		switch s.kind {
		case gauge:
			if now.sum-now.sum == 0 {
				line(now.sum, "g", 1)
			}
		case counter:
			line(now.sum-before.sum, "c", 1)
		case timer:
			all := s.spreading().now()
			now.spread = &all
			new := all
			if before.spread != nil {
				new = all.since(before.spread)
			}
			values, share := few(int(now.count-before.count), now.sum-before.sum, &new)
			for _, value := range values {
				line(value, "ms", share)
			}
		}
		p.sent[s] = now
	})
	if x := p.from.index.Load(); len(p.sent) > len(x.sorted) {
		maps.DeleteFunc(p.sent, func(s *series, _ sent) bool { return x.byKey[s.key] != s })
	}
	return lines
}

// few returns values that stand for n of them, and which share of all they are: as many
// lines as requests would cost more than the requests.
func few(n int, sum float64, new *counts) (values []float64, share float64) {
	if n == 1 {
		return []float64{sum}, 1
	}
	k := min(n, maxValues)
	middles := make([]float64, k)
	for i := range middles {
		middles[i] = (float64(i) + 0.5) / float64(k)
	}
	return new.quantiles(middles...), float64(k) / float64(n)
}

// line writes one value as statsd reads it.
func (p *pusher) line(s *series, name string, value float64, kind string, share float64) []byte {
	var tags []string
	if p.tags != "" {
		tags = append(tags, p.tags)
	}
	if !p.Tagged {
		name = p.from.withHost(s.kind, name)
	}
	for _, l := range s.labels {
		if p.Tagged {
			tags = append(tags, statsdWord(l.name)+":"+strings.ReplaceAll(statsdWord(l.value), ",", "_"))
		} else if l.value != "" {
			name += "." + l.value
		}
	}
	line := append([]byte(strings.ReplaceAll(statsdWord(name), ":", "_")), ':')
	line = strconv.AppendFloat(line, math.Round(value*1e6)/1e6, 'f', -1, 64)
	line = append(append(line, '|'), kind...)
	if share < 1 {
		line = strconv.AppendFloat(append(line, "|@"...), share, 'g', 6, 64)
	}
	if len(tags) > 0 {
		line = append(append(line, "|#"...), strings.Join(tags, ",")...)
	}
	return append(line, '\n')
}

// statsdWord replaces what would end a name or a tag.
func statsdWord(text string) string {
	return strings.Map(func(char rune) rune {
		if char <= ' ' || char == '|' || char == '@' || char == '#' || char == 0x7f {
			return '_'
		}
		return char
	}, text)
}

// Reach returns an error if one of the servers cannot be found.
func (c *Config) Reach() error {
	var errs []error
	for _, sink := range c.Sinks {
		conn, err := net.DialTimeout(sink.Network, sink.Address, pushTimeout)
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: cannot reach %q, and telemetry.retry_failed_connection is off: %w", sink.Setting, sink.Address, err))
			continue
		}
		_ = conn.Close()
	}
	return errors.Join(errs...)
}
