package mvcc_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"testing"

	"github.com/muster-sd/muster/internal/mvcc"
)

func TestCodeOf(t *testing.T) {
	noLeader := &mvcc.Error{Code: mvcc.NoLeader, Text: "No cluster leader"}
	for _, c := range []struct {
		err  error
		want mvcc.Code
	}{
		{nil, 0},
		{errors.New("disk on fire"), mvcc.Internal},
		{noLeader, mvcc.NoLeader},
		{fmt.Errorf("cannot write: %w", noLeader), mvcc.NoLeader},
		{errors.Join(errors.New("first"), noLeader), mvcc.NoLeader},
	} {
		if got := mvcc.CodeOf(c.err); got != c.want {
			t.Errorf("the code of %v is %d, want %d", c.err, got, c.want)
		}
	}
}

func TestErrorIs(t *testing.T) {
	err := fmt.Errorf("cannot write: %w", &mvcc.Error{Code: mvcc.TooLarge, Text: "600000 bytes"})
	for _, c := range []struct {
		target error
		want   bool
	}{
		{&mvcc.Error{Code: mvcc.TooLarge}, true},
		{&mvcc.Error{Code: mvcc.TooLarge, Text: "600000 bytes"}, true},
		{&mvcc.Error{Code: mvcc.TooLarge, Text: "7 bytes"}, false},
		{&mvcc.Error{Code: mvcc.Invalid}, false},
		{context.Canceled, false},
	} {
		if got := errors.Is(err, c.target); got != c.want {
			t.Errorf("%v is %#v: %v", err, c.target, got)
		}
	}
}

// TestCodes checks that the numbers of the error codes have not changed, because agents of
// different releases exchange them.
func TestCodes(t *testing.T) {
	for code, number := range map[mvcc.Code]uint8{
		mvcc.Internal: 1, mvcc.NoLeader: 2, mvcc.NoPath: 3, mvcc.NotReady: 4, mvcc.Compacted: 5, mvcc.DiskFull: 6,
		mvcc.Invalid: 7, mvcc.TooLarge: 8, mvcc.Timeout: 9, mvcc.Unknown: 10, mvcc.ShuttingDown: 11,
		mvcc.RetryElsewhere: 12, mvcc.RetryLater: 13, mvcc.NotUpgraded: 14, mvcc.Denied: 15,
	} {
		if uint8(code) != number {
			t.Errorf("code %d was once number %d", code, number)
		}
	}
}

func TestModeText(t *testing.T) {
	for mode, want := range map[mvcc.Mode]string{mvcc.Default: "leader", mvcc.Stale: "stale", mvcc.Consistent: "consistent"} {
		if mode.String() != want {
			t.Errorf("mode %d is called %q, want %q", mode, mode, want)
		}
	}
}

func TestSum(t *testing.T) {
	const top = math.MaxUint64
	for _, c := range []struct{ a, b, sum mvcc.Hash }{
		{mvcc.Hash{}, mvcc.Hash{}, mvcc.Hash{}},
		{mvcc.Hash{Lo: 1}, mvcc.Hash{Lo: 2}, mvcc.Hash{Lo: 3}},
		{mvcc.Hash{Lo: top}, mvcc.Hash{Lo: 1}, mvcc.Hash{Hi: 1}},
		{mvcc.Hash{Hi: top, Lo: top}, mvcc.Hash{Lo: 1}, mvcc.Hash{}},
		{mvcc.Hash{Hi: top, Lo: 5}, mvcc.Hash{Hi: 1, Lo: top}, mvcc.Hash{Hi: 1, Lo: 4}},
	} {
		if got := c.a.Add(c.b); got != c.sum {
			t.Errorf("%v + %v is %v, want %v", c.a, c.b, got, c.sum)
		}
		if got := c.sum.Sub(c.b); got != c.a {
			t.Errorf("%v - %v is %v, want %v", c.sum, c.b, got, c.a)
		}
	}
}

// TestHashRow checks the row hash against the known SHA-256 of the empty string (FIPS 180-4).
func TestHashRow(t *testing.T) {
	if got, want := mvcc.HashRow(nil).String(), "e3b0c44298fc1c149afbf4c8996fb924"; got != want {
		t.Errorf("the hash of nothing is %s, want %s", got, want)
	}
	if got, want := (mvcc.Hash{Hi: 1, Lo: 2}).String(), "00000000000000010000000000000002"; got != want {
		t.Errorf("a sum reads %s, want %s", got, want)
	}
}
