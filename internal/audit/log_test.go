package audit

import (
	"context"
	"encoding/json"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/internal/sys/errno"
)

// disk is a fake file. Its writes fail while full is set, and block until the channel hung is
// closed.
type disk struct {
	hung chan struct{}
	mu   sync.Mutex
	full bool
	text strings.Builder
}

func (d *disk) Write(b []byte) (int, error) {
	if d.hung != nil {
		<-d.hung
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.full {
		return 0, errno.DiskFull
	}
	return d.text.Write(b)
}

func (d *disk) Close() error { return nil }

func parse(t *testing.T, text string) (lines []line) {
	t.Helper()
	for encoded := range strings.Lines(text) {
		var l line
		if err := json.Unmarshal([]byte(encoded), &l); err != nil {
			t.Fatal(err)
		}
		lines = append(lines, l)
	}
	return lines
}

func TestLossIsRecordedOnceThereIsSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{full: true}
		l := New(Config{File: d, Logger: slog.New(slog.DiscardHandler)})
		l.Add(Record{})
		l.Add(Record{})
		time.Sleep(time.Minute)
		if lost, cause := l.Lost(); lost != 2 || cause != errno.DiskFull {
			t.Errorf("while full: %d lost, because %v", lost, cause)
		}
		d.mu.Lock()
		d.full = false
		d.mu.Unlock()
		time.Sleep(2 * retryInterval)
		if lost, cause := l.Lost(); lost != 2 || cause != nil {
			t.Errorf("afterwards: %d lost, because %v", lost, cause)
		}
		l.Close()
		if lines := parse(t, d.text.String()); len(lines) != 1 || lines[0].Lost != 2 {
			t.Errorf("the file has %+v", lines)
		}
	})
}

func TestHungDiskBlocksNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{hung: make(chan struct{})}
		l := New(Config{File: d, Logger: slog.New(slog.DiscardHandler)})
		const added = 2 * maxQueueBytes / maxNameBytes
		for range added {
			l.Add(Record{Objects: []string{strings.Repeat("x", maxNameBytes)}})
		}
		close(d.hung)
		l.Close()
		lost, _ := l.Lost()
		if lines := parse(t, d.text.String()); lost == 0 || lines[0].Lost != lost || len(lines)-1+int(lost) != added {
			t.Errorf("of %d records, %d were lost, and the file has %d lines", added, lost, len(lines))
		}
	})
}

// A batch of keys can have a record that is larger than the whole queue.
func TestRecordLargerThanTheQueueIsWritten(t *testing.T) {
	d := new(disk)
	l := New(Config{File: d, Logger: slog.New(slog.DiscardHandler)})
	const objects = maxQueueBytes/maxNameBytes + maxObjects
	l.Add(Record{Objects: slices.Repeat([]string{strings.Repeat("x", maxNameBytes)}, objects)})
	l.Close()
	if got := strings.Count(d.text.String(), "\n"); got != objects/maxObjects {
		t.Errorf("the file has %d lines, want %d", got, objects/maxObjects)
	}
}

func TestSlowLookupDelaysNoRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := new(disk)
		l := New(Config{File: d, Tokens: lookup(func(ctx context.Context, token string) string {
			select {
			case <-time.After(time.Second):
				return "accessor of " + token
			case <-ctx.Done():
				return ""
			}
		})})
		began, r := time.Now(), Record{Result: Failed}
		l.Identify(&r, "a")
		if l.Add(r); time.Since(began) > quickLookup {
			t.Errorf("the request waited for %v", time.Since(began))
		}
		time.Sleep(2 * time.Second)
		l.Add(r) // closing must not lose it
		l.Close()
		if lines := parse(t, d.text.String()); len(lines) != 2 || lines[0].Accessor != "accessor of a" {
			t.Errorf("the file has %+v", lines)
		}
	})
}

func TestNames(t *testing.T) {
	long := "x" + strings.Repeat("é", maxNameBytes)
	names := append(slices.Repeat([]string{"a"}, maxObjects), "line\nbreak", "\xff\x00", long)
	lines := parse(t, string(Record{Objects: names}.appendTo(nil, time.Now())))
	want := []string{"line\nbreak", `"\xff\x00"`, long[:maxNameBytes-1] + "..."}
	if len(lines) != 2 || len(lines[0].Objects) != maxObjects || !slices.Equal(lines[1].Objects, want) {
		t.Errorf("got %+v", lines)
	}
}

func TestManyGrantsRepeatTheirObject(t *testing.T) {
	r := Record{Objects: []string{"policy"}, Grants: slices.Repeat([]string{"rule"}, maxObjects+1)}
	lines := parse(t, string(r.appendTo(nil, time.Now())))
	if len(lines) != 2 || len(lines[0].Grants) != maxObjects || len(lines[1].Grants) != 1 || !slices.Equal(lines[1].Objects, r.Objects) {
		t.Errorf("got %+v", lines)
	}
}

func FuzzLine(f *testing.F) {
	f.Add("a", uint64(0))
	f.Add("\"\\\n\x7f<é\u2028", uint64(1))
	f.Fuzz(func(t *testing.T, s string, lost uint64) {
		fill := func(s string) line {
			return line{time.Unix(1, 2).UTC(), Record{Agent: s, Action: s, Grants: []string{s}, Protocol: s, Source: s, Accessor: s, User: s, Datacenter: s, Operation: s, Objects: []string{s, s}, Result: Result(s)}, lost}
		}
		if got := parse(t, string(fill(s).appendTo(nil))); len(got) != 1 || !reflect.DeepEqual(got[0], fill(printable(s))) {
			t.Errorf("%q became %+v", s, got)
		}
	})
}

// lookup finds accessor IDs by calling the function.
type lookup func(ctx context.Context, token string) string

func (l lookup) Accessor(ctx context.Context, token string) string { return l(ctx, token) }
