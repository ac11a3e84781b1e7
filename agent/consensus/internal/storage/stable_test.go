package storage

import (
	"path/filepath"
	"reflect"
	"testing"
)

// bolt must sync its writes, because a vote that is lost in a power cut allows two leaders in one
// term. The test reads bolt's options by reflection, because the simulated disk does not see bolt's
// writes, and the library does not report whether it syncs them.
func TestVotesAreSynced(t *testing.T) {
	dir := t.TempDir()
	stable, err := openBolt(filepath.Join(dir, stableFile), dir, false)
	if err != nil {
		t.Fatal(err)
	}
	defer stable.Close()
	db := reflect.ValueOf(stable).Elem().FieldByName("conn").Elem()
	for _, option := range []string{"NoSync", "NoGrowSync"} {
		if db.FieldByName(option).Bool() {
			t.Errorf("bolt has the option %s", option)
		}
	}
}
