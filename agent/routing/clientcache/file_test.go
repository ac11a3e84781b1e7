package clientcache

import (
	"crypto/sha256"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// saved returns the contents of the file.
func (f *cacheFixture) saved() *savedCache {
	f.t.Helper()
	saved, err := readCache(f.path(), "dc1")
	if err != nil {
		f.t.Fatal(err)
	}
	return saved
}

// rewrite changes the file between two runs of the agent.
func (f *cacheFixture) rewrite(change func(saved *savedCache, result, grants *savedEntry)) {
	f.whileDown(func() {
		saved := f.saved()
		result, grants := &saved.Entries[0], &saved.Entries[1]
		if isGrants(result.q) {
			result, grants = grants, result
		}
		change(saved, result, grants)
		if data, err := saved.encode(); err != nil || os.WriteFile(f.path(), data, 0o600) != nil {
			f.t.Fatal("cannot write the file", err)
		}
	})
}

func TestSaving(t *testing.T) {
	scenarios(t, map[string]func(*cacheFixture){
		"not empty results": func(f *cacheFixture) {
			f.want("a b")
			f.wantDNS("db", "")
			f.restart()
			f.wantEntries(2)
		},
		"not entries that expire unclaimed": func(f *cacheFixture) {
			f.config.MaxAge = 90 * time.Minute
			f.want("a b")
			f.restart()
			time.Sleep(2*resaveInterval + time.Second)
			_, err := os.Stat(f.path())
			f.check(err != nil, "the file is still there")
		},
		"a result that changes with its epoch alone": func(f *cacheFixture) {
			f.want("a b")
			time.Sleep(saveInterval)
			f.set(func() { f.instances = "c"; f.meta.Index--; f.meta.Epoch++ })
			time.Sleep(saveInterval)
			f.fail(errDown)
			f.crash()
			f.want("c (cached)")
		},
		"a result that is confirmed for new permissions": func(f *cacheFixture) {
			f.wantResult("a b")(f.read(staleRead, volatile))
			f.set(func() {
				f.meta.Index--
				f.granted.Accessor, f.respond = "y", func(_ mvcc.ReadOptions, q any, _ *outcome) {
					if !isGrants(q) {
						time.Sleep(time.Second)
					}
				}
			})
			time.Sleep(2 * saveInterval)
			f.check(len(f.saved().Entries) == 2, "the file lacks it")
		},
		"not after the entries were removed": func(f *cacheFixture) {
			f.want("a b")
			time.Sleep(saveInterval)
			f.stop()
			f.cache.Close()
			f.check(len(f.saved().Entries) == 2, "the file was emptied")
		},
		"not without a file": func(f *cacheFixture) {
			f.config.Dir = ""
			f.restart()
			f.cache.Close()
			(*Cache)(nil).Close()
			f.check((*Cache)(nil).Status().Stale == 0, "there is no cache")
		},
		"a result that cannot be encoded is reported": func(f *cacheFixture) {
			s := f.server("")
			s.value = "text"
			_, _, _ = f.readThrough(s, defaultRead, web)
			time.Sleep(saveInterval)
			f.check(f.cache.Status().FileError != nil, "there is no error")
		},
		"a failure is logged once": func(f *cacheFixture) {
			f.check(os.MkdirAll(filepath.Join(f.path(), "x"), 0o700) == nil, "cannot block the file")
			f.want("a b")
			time.Sleep(5 * saveInterval)
			f.stop()
			f.check(strings.Count(f.log.String(), "cannot save") == 1, "the log has: %s", &f.log)
		},
	})
}

func TestLoading(t *testing.T) {
	scenarios(t, map[string]func(*cacheFixture){
		"a damaged file is logged, a missing one is not": func(f *cacheFixture) {
			f.whileDown(func() { _ = os.WriteFile(f.path(), []byte("text"), 0o600) })
			f.check(strings.Count(f.log.String(), "ignoring") == 1, "the log has: %s", &f.log)
		},
		"a repeated entry counts once": func(f *cacheFixture) {
			f.want("a b")
			f.rewrite(func(saved *savedCache, result, _ *savedEntry) { saved.Entries = append(saved.Entries, *result) })
			f.check(f.counts.Kept.Load() == 2, "%d entries are counted", f.counts.Kept.Load())
		},
		"old entries are left out": func(f *cacheFixture) {
			f.want("a b")
			f.whileDown(func() { time.Sleep(f.config.MaxAge + time.Second) })
			f.wantEntries(0)
		},
		"permissions that have become too old do not block the results": func(f *cacheFixture) {
			f.want("a b")
			f.rewrite(func(_ *savedCache, _, grants *savedEntry) {
				grants.Current = time.Now().Add(time.Second - f.config.MaxAge)
			})
			time.Sleep(time.Minute)
			f.wipe("", nil)
			f.wantDNS("web", "a b (2 held)")
		},
		"the index of a result does not date its token": func(f *cacheFixture) {
			f.want("a b")
			f.rewrite(func(saved *savedCache, result, _ *savedEntry) { saved.Entries = []savedEntry{*result} })
			f.continueFrom(100, func() { f.err = errNoToken })
			f.want("a b (2 held)")
		},
		"permissions of an earlier generation do not date it either": func(f *cacheFixture) {
			f.want("a b")
			f.rewrite(func(saved *savedCache, result, grants *savedEntry) {
				grants.Generation.Cluster, saved.LostAt = 7, time.Now()
				saved.Entries = []savedEntry{*result, *grants}
			})
			f.fail(errNoToken)
			f.want("denied error")
		},
	})
}

func TestOtherFormatsAreRefused(t *testing.T) {
	valid, _ := (&savedCache{Entries: []savedEntry{{q: web, value: []health.Entry{}}}}).encode()
	next := []byte(strings.Replace(string(valid[:len(valid)-sha256.Size]), "cache 1", "cache 2", 1))
	sum := sha256.Sum256(next)
	for _, data := range [][]byte{[]byte(cacheMagic), append(next, sum[:]...)} {
		if _, err := decodeBytes(data); err == nil || !strings.Contains(err.Error(), "unknown format") {
			t.Errorf("decoding %q returned %v", data, err)
		}
	}
}
