package bootstrap

import (
	"errors"
	"strings"
	"testing"
)

func TestOnlyAServerWithoutDataIsToldToEmptyItsDirectory(t *testing.T) {
	for last, want := range map[uint64]bool{1: true, 2: false} {
		if err := voidError("s1", last); !errors.Is(err, errVoid) || strings.Contains(err.Error(), "empty") != want {
			t.Errorf("with a log up to index %d: %v", last, err)
		}
	}
}
