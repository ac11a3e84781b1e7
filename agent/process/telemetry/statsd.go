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
	"sync"
	"time"

	"github.com/muster-sd/muster/internal/incident"
)

// Sink describes a statsd server to send metrics to.
type Sink struct {
	// Setting is the configuration key that names the server. It appears in log messages.
	Setting string
	// Network and Address are passed to [net.Dial]. Network is "udp", "tcp", "unixgram" or "unix".
	Network, Address string
	// Tagged sends labels as DogStatsD tags. Otherwise, label values are appended to the metric
	// name.
	Tagged bool
	// Tags are added to every metric. They require Tagged.
	Tags []string
}

// pusher sends a registry's series to one statsd server. It drops values that cannot be sent.
type pusher struct {
	Sink
	from        *Registry
	tags        string
	log         *slog.Logger
	conn        net.Conn
	until       time.Time // earliest time at which to dial again
	successes   int       // consecutive pushes without an error
	unreachable bool      // the server has been logged as unreachable
	sent        map[*series]sent
}

// sent holds the totals of a series at its last push, so that the next push sends only the
// difference.
type sent struct {
	total
	spread *counts // histogram snapshot; only for timers
}

// Push sends the metrics to each configured statsd server once a second, until ctx is canceled.
func (r *Registry) Push(ctx context.Context) error {
	var pushers sync.WaitGroup
	for _, sink := range r.config.Sinks {
		p := &pusher{Sink: sink, from: r, log: r.config.Logger, sent: map[*series]sent{}}
		p.tags = strings.Join(sink.Tags, ",")
		pushers.Go(func() { p.run(ctx) })
	}
	pushers.Wait()
	return nil
}

func (p *pusher) run(ctx context.Context) {
	tick := time.NewTicker(pushInterval)
	defer tick.Stop()
	for ctx.Err() == nil {
		select {
		case <-tick.C:
		case <-ctx.Done(): // push the final values before returning
		}
		p.logResult(p.push(ctx, p.pendingLines()))
	}
	p.disconnect()
}

// logResult takes the result of a push. It logs once when the server becomes unreachable, and once
// when the server is reachable again.
func (p *pusher) logResult(err error) {
	log := p.log.With("key", p.Setting, "address", p.Address)
	switch {
	case err != nil:
		p.successes = 0
		if !p.unreachable {
			p.unreachable = true
			log.Warn("cannot send metrics; dropping them until the server is reachable", "error", err, incident.Metrics.Begins(p.Setting))
		}
	case p.conn != nil:
		// One successful push proves nothing: with UDP, a closed port causes an error only on the
		// next write.
		p.successes++
		if p.unreachable && p.successes == recoveryPushes {
			p.unreachable = false
			log.Info("resumed sending metrics", incident.Metrics.Ends(p.Setting))
		}
	}
}

// push sends lines to the server, packed into as few packets as possible.
func (p *pusher) push(ctx context.Context, lines [][]byte) error {
	if len(lines) == 0 {
		return nil
	}
	if time.Now().After(p.until) && (p.conn == nil || p.Network == "udp") {
		p.disconnect() // resolve the name again; a UDP server may have moved
		p.until = time.Now().Add(redialInterval)
		dialer := net.Dialer{Timeout: pushTimeout}
		conn, err := dialer.DialContext(context.WithoutCancel(ctx), p.Network, p.Address)
		if err != nil {
			return err
		}
		p.conn = conn
	}
	if p.conn == nil {
		return nil // drop the lines until it is time to dial again
	}
	packet := make([]byte, 0, maxPacket)
	for i, line := range lines {
		packet = append(packet, line...)
		if i+1 < len(lines) && len(packet)+len(lines[i+1]) <= maxPacket {
			continue
		}
		_ = p.conn.SetWriteDeadline(time.Now().Add(pushTimeout))
		if _, err := p.conn.Write(packet); err != nil {
			p.disconnect()
			return err
		}
		packet = packet[:0]
	}
	return nil
}

func (p *pusher) disconnect() {
	if p.conn != nil {
		_ = p.conn.Close() // nothing is buffered, so no data can be lost
		p.conn = nil
	}
}

// pendingLines returns the statsd lines for everything that was recorded since the previous call.
func (p *pusher) pendingLines() (lines [][]byte) {
	p.from.forEachExported(func(s *series, name string) {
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
			all := s.ensureHistogram().now()
			now.spread = &all
			new := all
			if before.spread != nil {
				new = all.since(before.spread)
			}
			values, share := sampleTimer(int(now.count-before.count), now.sum-before.sum, &new)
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

// sampleTimer samples the n new values of a timer, given their sum and their histogram. It returns
// at most maxValues representative values, and the sample rate. Sending one line for each request
// would cost more than serving the request.
func sampleTimer(n int, sum float64, new *counts) (values []float64, share float64) {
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

// line formats one value as a statsd line. share is the sample rate.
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

// statsdWord replaces whitespace, control characters and statsd's delimiters with underscores.
func statsdWord(text string) string {
	return strings.Map(func(char rune) rune {
		if char <= ' ' || char == '|' || char == '@' || char == '#' || char == 0x7f {
			return '_'
		}
		return char
	}, text)
}

// Reach dials each statsd server, and returns an error for those that cannot be resolved or
// reached.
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
