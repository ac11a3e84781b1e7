package tlscmd

import (
	"encoding/base64"
	"strings"
	"testing"
)

func TestKeygen(t *testing.T) {
	keys := map[string]bool{}
	for range 3 {
		got := runLine("", "keygen")
		key, err := base64.StdEncoding.DecodeString(strings.TrimSuffix(got.Out, "\n"))
		if got.Code != 0 || got.Err != "" || err != nil || len(key) != 32 || keys[got.Out] {
			t.Errorf("%+v is no new key: %v", got, err)
		}
		keys[got.Out] = true
	}
}
