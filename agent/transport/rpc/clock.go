package rpc

import (
	"context"
	"encoding/binary"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"

	"github.com/muster-sd/muster/internal/attempt"
)

// serverTime is an instant on a server's two clocks: the nanoseconds since its start, and Unix
// nanoseconds. Only that same server compares the value with its clocks, so clock skew between
// hosts does not matter.
type serverTime struct{ uptime, wall int64 }

func (t serverTime) append(b []byte) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(b, uint64(t.uptime)), uint64(t.wall))
}

func (r *reader) serverTime() serverTime { return serverTime{int64(r.uvarint()), int64(r.uvarint())} }

// local converts a serverTime from a request to an [attempt.Time]. The caller has derived t from
// this server's own clocks.
func (s *Server) local(t serverTime) attempt.Time {
	return attempt.Time{Monotonic: s.started.Add(time.Duration(t.uptime)), Wall: t.wall}
}

// answerPing replies with this server's clocks and its current log index.
func (s *Server) answerPing(stream grpc.ServerStream) error {
	index := s.cfg.Log.Position()
	now := time.Now()
	b := serverTime{int64(now.Sub(s.started)), now.UnixNano()}.append(nil)
	return stream.SendMsg(mem.BufferSlice{mem.SliceBuffer(binary.AppendUvarint(b, index))})
}

// clockSample holds a server's reply to a ping. The field received is the local time at which the
// reply arrived. By then, the server's clocks had reached at least the value in the field clock.
type clockSample struct {
	received  time.Time
	roundTrip time.Duration
	clock     serverTime
	index     uint64
}

// convert translates the local time t to the server's clocks. It allows for drift, so that the
// server's clocks reach the result no later than t. It assumes a drift of up to 10%; see
// driftDivisor.
func (s *clockSample) convert(t time.Time) serverTime {
	d := t.Sub(s.received)
	d -= d.Abs() / driftDivisor
	return serverTime{s.clock.uptime + int64(d), s.clock.wall + int64(d)}
}

// sampleClock returns a sample of the server's clocks that is at most maxAge old. It pings the
// server if the cached sample is older.
func (conn *clientConn) sampleClock(ctx context.Context, maxAge time.Duration) (*clockSample, error) {
	if s := conn.clock.Load(); s != nil && time.Since(s.received) <= maxAge {
		return s, nil
	}
	var in message
	defer in.free()
	sent := time.Now()
	if err := conn.grpc.Invoke(ctx, pingMethod, mem.BufferSlice{}, &in); err != nil {
		return nil, err
	}
	data, _ := in.first()
	r := reader{rest: data}
	s := &clockSample{received: time.Now(), roundTrip: time.Since(sent), clock: r.serverTime(), index: r.uvarint()}
	if r.err != nil {
		return nil, r.err
	}
	conn.clock.Store(s)
	return s, nil
}
