package config

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

var update = flag.Bool("update", false, "regenerate the configuration reference")

const referenceFile = "../../docs/reference/configuration-reference.md"

// TestReference checks that the configuration reference matches the key table.
func TestReference(t *testing.T) {
	want := reference(t)
	if *update {
		if err := os.WriteFile(referenceFile, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(referenceFile)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) == want {
		return
	}
	lines := strings.Split(string(got), "\n")
	for i, line := range strings.Split(want, "\n") {
		if i >= len(lines) || lines[i] != line {
			t.Fatalf("%s:%d is out of date; run go test ./agent/config -run Reference -update\nwant %s", referenceFile, i+1, line)
		}
	}
	t.Fatalf("%s is longer than the table", referenceFile)
}

const referenceIntroduction = "# Configuration reference\n\n" +
	"<!-- Generated from agent/config/keys*.go by: go test ./agent/config -run Reference -update -->\n\n" +
	"This page lists every configuration key. [Configuration](../operations/configuration.md) explains files, precedence and reloading.\n\n" +
	"- A dotted name is a key inside a block: `ports.http` is written `ports { http = 8500 }`.\n" +
	"- A duration is a string such as `\"90s\"` or `\"1h30m\"`.\n" +
	"- Keys marked in the Reload column take effect on a reload. The others require a restart.\n" +
	"- The `service.*` keys also apply to each entry of `services`. The `check.*` keys also apply to each entry of `checks`, inside or outside a service.\n"

// referenceSections groups the supported keys. A key belongs to the section that lists the
// longest prefix of its path.
var referenceSections = []struct{ title, prefixes string }{
	{"Node and agent", "datacenter primary_datacenter node_ disable_host_node_id locality server bootstrap shared_node data_dir pid_file protocol auto_reload disable_remote_exec"},
	{"Addresses and ports", "bind_addr client_addr advertise_addr tagged_addresses addresses ports unix_sockets translate_wan"},
	{"Joining and leaving", "retry_ rejoin_ reconnect_ advertise_reconnect server_rejoin leave_on skip_leave"},
	{"Gossip and gossip encryption", "serf_ encrypt gossip_ disable_keyring disable_coordinates"},
	{"Raft and Autopilot", "raft_ autopilot performance"},
	{"Access control (ACLs)", "acl"},
	{"TLS and mTLS", "tls auto_encrypt server_name enable_agent_tls"},
	{"DNS", "domain alt_domain recursors dns_config"},
	{"HTTP API and Web UI", "http_config default_query max_query discovery_ disable_http enable_debug ui"},
	{"etcd and ZooKeeper", "etcd zookeeper"},
	{"Limits and rate limiting", "limits session_"},
	{"Services", "service"},
	{"Health checks", "check enable_script enable_local_script discard_check docker"},
	{"Watches", "watches"},
	{"Logging", "log_ audit_ enable_syslog syslog_"},
	{"Telemetry", "telemetry"},
}

func sectionOf(t *testing.T, path string) (title string) {
	longest := 0
	for _, section := range referenceSections {
		for prefix := range strings.FieldsSeq(section.prefixes) {
			if len(prefix) > longest && strings.HasPrefix(path, prefix) {
				title, longest = section.title, len(prefix)
			}
		}
	}
	if title == "" {
		t.Errorf("%s is not in referenceSections", path)
	}
	return title
}

func reference(t *testing.T) string {
	t.Helper()
	errs := &problems{}
	values, dev := fragment(builtIn, defaults, errs), fragment(builtIn, devDefaults, errs)
	if err := errs.err(); err != nil {
		t.Fatal(err)
	}
	row := func(cells ...string) string { return "| " + strings.Join(cells, " | ") + " |\n" }
	header := func(cells ...string) string { return row(cells...) + strings.Repeat("|---", len(cells)) + "|\n" }
	supported, unsupported := map[string]string{}, map[string]string{} // rows by section, and by reason
	var aliases, removed string
	for _, k := range keys {
		switch name := "`" + k.Path + "`"; {
		case k.Support == Removed:
			removed += row(name, k.Gone, sentence(strings.ReplaceAll(k.instead(), `"`, "`")))
		case k.New != "":
			aliases += row(name, k.flagText(), "`"+k.New+"`")
		case k.Support != Works:
			unsupported[sentence(k.supportText())] += row(name, k.typeText(), k.flagText())
		case k.Usage != "" || k.Of != "":
			supported[sectionOf(t, k.Path)] += row(name, k.typeText(), k.defaultText(values, dev), k.flagText(), k.reloadText(), k.description())
		}
	}
	page := referenceIntroduction
	for _, section := range referenceSections {
		page += "\n## " + section.title + "\n\n" + header("Key", "Type", "Default", "Flag", "Reload", "Description") + supported[section.title]
	}
	page += "\n## Aliases and deprecated keys\n\n" + header("Key", "Flag", "Current name") + aliases +
		"\n## Unsupported keys\n\nMuster recognizes these Consul keys, but they have no effect. The line above each table gives the reason. " +
		"If you set such a key, the agent logs a warning, unless that line says that the key is ignored silently or that the agent refuses to start. " +
		"A value that leaves the feature disabled causes neither a warning nor an error.\n"
	for _, reason := range slices.Sorted(maps.Keys(unsupported)) {
		page += "\n**" + reason + "**\n\n" + header("Key", "Type", "Flag") + unsupported[reason]
	}
	return page + "\n## Removed keys\n\nConsul has removed these keys. Like Consul, Muster rejects a configuration that contains one of them.\n\n" + header("Key", "Removed in Consul", "Migration") + removed
}

func sentence(text string) string { return strings.ToUpper(text[:1]) + text[1:] + "." }

func (k *Key) typeText() string {
	text := map[Type]string{String: "string", Bool: "boolean", Int: "integer", Float: "number", Duration: "duration", Strings: "list of strings",
		StringMap: "map of strings", StringsMap: "map of string lists", DurationMap: "map of durations", Object: "object", Objects: "list of objects",
		ObjectMap: "map of objects", Any: "any", Ints: "list of integers"}[k.Type]
	if k.Range != nil {
		text += ", " + k.Range.String()
	}
	if k.OneOf != nil {
		text += ": " + strings.Join(k.OneOf, ", ")
	}
	return text
}

func (k *Key) defaultText(values, dev File) string {
	show := func(f File) string {
		switch v := f[k.Path].value.(type) {
		case nil:
			return ""
		case time.Duration:
			return "`" + v.String() + "`"
		default:
			return fmt.Sprintf("`%v`", v)
		}
	}
	text := show(values)
	if special := show(dev); special != "" {
		text = strings.TrimSpace(text + " (" + special + " with `-dev`)")
	}
	return text
}

func (k *Key) flagText() string {
	if k.Flag == "" {
		return ""
	}
	return "`-" + k.Flag + "`"
}

// reloadText returns "yes" if the key is reloadable, by itself or as part of a service, check or
// watch. Otherwise it returns "".
func (k *Key) reloadText() string {
	if root, _, _ := strings.Cut(k.Path, "."); k.Reloadable || table.paths[root].key.Reloadable {
		return "yes"
	}
	return ""
}

func (k *Key) description() string {
	switch {
	case k.Of != "":
		if k.Type == Objects {
			return "A list of " + k.Of + " definitions. Each has the `" + k.Of + ".*` keys on this page."
		}
		return "One " + k.Of + " definition, which has the `" + k.Of + ".*` keys on this page."
	case k.Flag != "": // backquotes mark the placeholder of the flag
		return sentence(strings.NewReplacer("`", "", "may be repeated", "the flag may be repeated").Replace(k.Usage))
	}
	return sentence(k.Usage)
}

func (k *Key) supportText() string {
	switch k.Support {
	case Later:
		return cmp.Or(k.Note, "not supported yet")
	case Mesh:
		return cmp.Or(k.Note, "the service mesh is not supported")
	case Enterprise:
		return "Consul Enterprise feature"
	case Refused:
		return "the agent refuses to start if you enable this feature: " + k.Note
	}
	return "Muster does not need these keys, and ignores them without a warning"
}

// Every default is a valid value of its key, so copying the defaults into a file changes nothing.
func TestDefaultsAreValid(t *testing.T) {
	errs := &problems{}
	values := merge(fragment(builtIn, defaults, errs), fragment(builtIn, devDefaults, errs))
	if err := errs.err(); err != nil {
		t.Fatal(err)
	}
	for _, path := range slices.Sorted(maps.Keys(values)) {
		if key := table.paths[path].key; key.Support != Works {
			t.Errorf("%s has a default, but no effect", path)
		}
	}
	h := testHost()
	h.openFiles = func() (uint64, bool) { return 1 << 16, true } // a low limit changes a default
	plain, err := resolved(h, server)
	if err != nil {
		t.Fatal(err)
	}
	written, err := resolved(h, defaults, server)
	if err != nil {
		t.Fatal(err)
	}
	if report := Compare(plain, plain, written); len(report.Applied)+len(report.Restart) > 0 {
		t.Errorf("%+v", report)
	}
}
