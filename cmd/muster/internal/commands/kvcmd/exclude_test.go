package kvcmd

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

func TestPatterns(t *testing.T) {
	const paths = "a a/ a/b a/b/c ab x/a x/a/b x/y/a.lock"
	for text, want := range map[string]string{
		"a":        "a a/ a/b a/b/c x/a x/a/b",
		"a/":       "a/ a/b a/b/c x/a/b",
		"/a":       "a a/ a/b a/b/c",
		"/a*":      "a a/ a/b a/b/c ab",
		"a/b":      "a/b a/b/c",
		"a/*":      "a/ a/b a/b/c",
		"a/**":     "a/ a/b a/b/c",
		"*.lock":   "x/y/a.lock",
		"**/a/b":   "a/b a/b/c x/a/b",
		"x/**/a?*": "x/y/a.lock",
		"/a[!c]":   "ab",
		"/a !/a/":  "a",
		"a/* !a/b": "a/",
		"/a !a/b":  "a a/ a/b a/b/c",
		"a/**/":    "a/b/c",
		"A":        "",
	} {
		var x exclusions
		for pattern := range strings.FieldsSeq(text) {
			if err := x.add(pattern); err != nil {
				t.Fatal(err)
			}
		}
		if got := slices.DeleteFunc(strings.Fields(paths), func(path string) bool { return !x.covers(path) }); strings.Join(got, " ") != want {
			t.Errorf("%s covers %q, want %q", text, got, want)
		}
	}
}

func TestExclusionOfWhatACLsHide(t *testing.T) {
	const root, team = "11111111-2222-4333-8444-555555555500", "11111111-2222-4333-8444-555555555501"
	a := agenttest.Start(t, agenttest.Token(root), agenttest.HCL(`acl { enabled = true  default_policy = "deny"  tokens { initial_management = "`+root+`" } }`))
	a.Put(t, "/v1/acl/policy", fmt.Sprintf(`{"Name": "team", "Rules": %q}`, `key_prefix "p/" { policy = "write" }
		key_prefix "p/secrets/" { policy = "deny" }  key_prefix "p/tmp" { policy = "deny" }  key "p/pin" { policy = "deny" }`))
	a.Put(t, "/v1/acl/token", `{"SecretID": "`+team+`", "Policies": [{"Name": "team"}]}`)
	a.Put(t, "/v1/kv/p/secrets/db", "hidden")
	for patterns, covers := range map[string]bool{
		"secrets/ tmp* pin": true, "secrets/* /tmp* /pin": true,
		"tmp* pin": false, "secrets/ pin": false, "secrets/ tmp*": false, "secrets/ tmp pin": false, "secrets/ tmp?* pin": false, "secrets/db tmp* pin": false,
		"secrets/[^a]* tmp* pin": false, "secrets/* !secrets/db tmp* pin": false,
	} {
		flags := []string{"-token=" + team}
		for pattern := range strings.FieldsSeq(patterns) {
			flags = append(flags, "-exclude="+pattern)
		}
		synced := kvAt(a.HTTP, slices.Concat([]string{"sync", "-delete"}, flags, []string{dirOf(t, "a=1"), "p"})...)
		exported := kvAt(a.HTTP, slices.Concat([]string{"export", "-dir=" + t.TempDir()}, flags, []string{"p"})...)
		if (synced.Code == 0) != covers || (exported.Code == 0) != covers || covers == strings.Contains(synced.Err, `"p/tmp*"`) {
			t.Errorf("%s: got %+v and %+v", patterns, synced, exported)
		}
	}
	kvAt(a.HTTP, "get", "-token="+root, "-recurse", "p/").Check(t, clitest.Want{Out: "p/a:1\np/secrets/db:hidden\n"})
}

// A sequence of random trees has renames, changes of case, and files that become directories.
func TestSyncMakesTheKeysEqualTheFiles(t *testing.T) {
	a := agenttest.Start(t)
	names := []string{"a", "A", "b", "secrets", "x.lock"}
	// Each pattern comes with an independent description of the paths that it excludes.
	patterns := map[string]func(parts []string) bool{
		"/secrets/": func(parts []string) bool { return len(parts) > 1 && parts[0] == "secrets" },
		"*.lock":    func(parts []string) bool { return slices.Contains(parts, "x.lock") },
		"a/b":       func(parts []string) bool { return len(parts) > 1 && parts[0] == "a" && parts[1] == "b" },
	}
	all := func() map[string]api.KVPair {
		var pairs []api.KVPair
		if err := a.GetJSON(t.Context(), "/v1/kv/?recurse", &pairs); err != nil {
			t.Fatal(err)
		}
		keys := map[string]api.KVPair{}
		for _, pair := range pairs {
			keys[pair.Key] = pair
		}
		return keys
	}
	same := func(a, b api.KVPair) bool { return a.ModifyIndex == b.ModifyIndex }
	for _, key := range []string{"p", "pp/a", "q/a", "p/anchor"} {
		a.Put(t, "/v1/kv/"+key, "1")
	}
	for seed := range uint64(60) {
		r := rand.New(rand.NewPCG(seed, 0))
		randomPath := func() string {
			parts := make([]string, 1+r.IntN(3))
			for i := range parts {
				parts[i] = names[r.IntN(len(names))]
			}
			return strings.Join(parts, "/")
		}
		list, args := "anchor=1", []string{"sync", "-delete"}
		for range r.IntN(12) {
			list += fmt.Sprintf(" %s=%d", randomPath(), r.IntN(2))
		}
		files, dir := storedOf(list), t.TempDir()
		omitted, err := writeDir(dir, files)
		if err != nil {
			t.Fatal(err)
		}
		maps.DeleteFunc(files, func(path string, _ *storedKey) bool { return omitted[path] != "" })
		chosen := slices.DeleteFunc(slices.Sorted(maps.Keys(patterns)), func(string) bool { return r.IntN(3) > 0 })
		for _, pattern := range chosen {
			args = append(args, "-exclude="+pattern)
		}
		a.Put(t, "/v1/kv/p/"+randomPath(), "by hand")

		before, first, after := all(), kvAt(a.HTTP, append(args, dir, "p")...), all()
		if second := kvAt(a.HTTP, append(args, dir, "p")...); first.Code != 0 || !strings.Contains(second.Out, "0 added, 0 changed, 0 deleted") || !maps.EqualFunc(after, all(), same) {
			t.Fatalf("seed %d: got %+v, and then %+v", seed, first, second)
		}
		keys := slices.Concat(slices.Collect(maps.Keys(before)), slices.Collect(maps.Keys(after)))
		for _, file := range files {
			keys = append(keys, file.Key)
		}
		for _, key := range keys {
			path, inside := strings.CutPrefix(key, "p/")
			got, exists := after[key]
			if !inside || slices.ContainsFunc(chosen, func(pattern string) bool { return patterns[pattern](strings.Split(path, "/")) }) {
				if !same(before[key], got) {
					t.Errorf("seed %d: %s has changed despite %v", seed, key, chosen)
				}
			} else if file := files[path]; exists != (file != nil) || (exists && string(got.Value) != string(file.Value)) {
				t.Errorf("seed %d: %s is %+v, and its file is %+v", seed, key, got, file)
			}
		}
	}
}

func TestPatternsAreRelative(t *testing.T) {
	for _, c := range []struct {
		patterns, stored string
		fails            bool
	}{
		{"p/secrets", "secrets/a", true},
		{"/config/secrets/", "secrets/a", true},
		{"p/secrets", "other", false},
		{"p/secrets secrets", "secrets/a", false},
		{"p/secrets", "secrets/a p/secrets", false},
		{"/p/", "a", false},
	} {
		var x exclusions
		for pattern := range strings.FieldsSeq(c.patterns) {
			if err := x.add(pattern); err != nil {
				t.Fatal(err)
			}
		}
		if err := x.checkRelative("p/", "./config", storedOf(c.stored)); (err != nil) != c.fails {
			t.Errorf("%s with the keys %s: got %v", c.patterns, c.stored, err)
		}
	}
	for _, text := range []string{"./a", "a/../b", "a//b", "a ", "[[:digit:]]"} {
		if new(exclusions).add(text) == nil {
			t.Errorf("the pattern %q is accepted", text)
		}
	}
}
